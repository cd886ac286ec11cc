using System.Globalization;
using System.Net;
using System.Net.Sockets;
using Colo.Backup.Stores;
using Colo.Contracts;
using Colo.Hosting;

namespace Colo.Backup.Options;

public sealed class BackupOptions : IProgramOptions
{
    private const string Unix = "unix:";

    /// <summary>The kernel's limit for the path of a socket.</summary>
    private const int MaxSocketPathBytes = 107;

    [Option("FILE", "file with the password of the repositories, as for restic (required)")]
    public string PasswordFile { get; init; } = "";

    [Option("DIR", "directory that holds the backups, instead of a bucket. It must exist")]
    public string Directory { get; init; } = "";

    [Option("true|false", $"use the directory only while it has the file {BackupDirectory.Marker}, which shows that it is mounted")]
    public bool DirectoryMarked { get; init; }

    [Option("DURATION", "time after which a filesystem that does not answer counts as unavailable", Least = "1s", Most = "1h")]
    public TimeSpan DirectoryTimeout { get; init; } = BackupDirectory.DefaultTimeout;

    [OptionGroup("s3-")]
    public S3Options S3 { get; init; } = new();

    [Option("ADDRESS", "address to listen on for gRPC calls: IP:port or unix:/path")]
    public string GrpcListen { get; init; } = "127.0.0.1:9550";

    [Option("ADDRESS", "address on which agents read backups over NBD: IP:port or unix:/path")]
    public string NbdListen { get; init; } = "127.0.0.1:9551";

    [Option("HOST:PORT", "address that agents connect to, if it differs from --nbd-listen")]
    public string NbdAdvertise { get; init; } = "";

    [Option("IP", "IP address to advertise if --nbd-listen is bound to 0.0.0.0 or ::", PodVariable = "POD_IP")]
    public string AdvertiseIp { get; init; } = "";

    [Option("IPS", DualStack.Help, PodVariable = DualStack.PodVariable)]
    public IReadOnlyList<string> PodIps { get; init; } = [];

    [Option("IP:PORT", "address to listen on for /metrics, /healthz and /readyz (plain HTTP). By default, none")]
    public string MetricsListen { get; init; } = "";

    [OptionGroup("tls-")]
    public BackupTlsOptions Tls { get; init; } = new();

    [Option("N", "maximum number of backups that run at the same time", Least = "1", Most = "64")]
    public int MaxUploads { get; init; } = 2;

    [Option(
        "DURATION",
        "time for which a deleted backup can be restored. With 0s, it stays until an administrator purges it",
        Least = "0s",
        Most = "8760h")]
    public TimeSpan PurgeAfter { get; init; } = TimeSpan.FromDays(7);

    [Option(
        "DURATION",
        "time from the removal of a backup to the prune that frees its space. With 0s, the removal waits for the prune",
        Least = "0s",
        Most = "720h")]
    public TimeSpan PruneInterval { get; init; } = TimeSpan.FromHours(24);

    [Option("true|false", "search the target every hour for backups to purge and prune. Turn it off if the target is read-only")]
    public bool Sweep { get; init; } = true;

    [Option("DURATION", "time between two read-backs of a repository. 0s turns them off", Least = "0s", Most = "720h")]
    public TimeSpan CheckInterval { get; init; } = TimeSpan.FromHours(24);

    [Option("N", "number of read-backs that together read all data of a repository", Least = "1", Most = "1000")]
    public int CheckShares { get; init; } = 30;

    [Option("FILE", "the program restic, version 0.14 or later. Only a prune needs it")]
    public string Restic { get; init; } = "restic";

    [Option($"{ProgramLog.Text}|{ProgramLog.Json}", "log format")]
    public string LogFormat { get; init; } = ProgramLog.Text;

    public static ProgramCommand<BackupOptions> Command() =>
        new("colo-backup", "Keeps the backups of one target, a bucket or a directory, in restic's format.");

    public IEnumerable<string> Faults()
    {
        if (PasswordFile.Length == 0)
        {
            yield return "--password-file: required";
        }

        if ((Directory.Length > 0) == (S3.Bucket.Length > 0))
        {
            yield return "--directory, --s3-bucket: exactly one of them";
        }

        foreach ((string option, string text) in new[] { ("grpc", GrpcListen), ("nbd", NbdListen), ("metrics", MetricsListen) })
        {
            if (EndPointOf(text) is null && (option, text) is not ("metrics", ""))
            {
                yield return $"--{option}-listen: IP:port, or unix:/path of at most {MaxSocketPathBytes} bytes, not '{text}'";
            }
        }

        if (NbdAdvertise.Length > 0 && !IsAddress(NbdAdvertise))
        {
            yield return $"--nbd-advertise: HOST:PORT, not '{NbdAdvertise}'";
        }

        foreach (string fault in Tls.Faults().Concat(S3.Bucket.Length > 0 ? S3.Faults() : []))
        {
            yield return fault;
        }
    }

    /// <summary>True for an address to connect to: host:port or unix:/path.</summary>
    internal static bool IsAddress(string address) => address.StartsWith(Unix, StringComparison.Ordinal)
        ? address.Length > Unix.Length
        : address.LastIndexOf(':') is > 0 and int colon
            && ushort.TryParse(address.AsSpan(colon + 1), NumberStyles.None, CultureInfo.InvariantCulture, out ushort port) && port > 0;

    /// <returns>Null if the text is not an address to listen on.</returns>
    internal EndPoint? EndPointOf(string text)
    {
        if (text.StartsWith(Unix + "/", StringComparison.Ordinal))
        {
            string path = text[Unix.Length..];
            return System.Text.Encoding.UTF8.GetByteCount(path) <= MaxSocketPathBytes ? new UnixDomainSocketEndPoint(path) : null;
        }

        // IPEndPoint accepts an address without a port. Here the port is required.
        return text.LastIndexOf(':') > text.LastIndexOf(']') && IPEndPoint.TryParse(text, out IPEndPoint? tcp)
            ? DualStack.Widen(tcp, PodIps)
            : null;
    }
}

public sealed class BackupTlsOptions : TlsOptions
{
    [Option("NAMES", "DNS names in the certificates of clients that may call this program, separated by commas. * allows any")]
    public IReadOnlyList<string> OperatorNames { get; init; } = [CertificateNames.Operator];
}
