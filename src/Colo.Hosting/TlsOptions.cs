using Colo.Contracts;

namespace Colo.Hosting;

public class TlsOptions
{
    [Option("DIR", "directory with tls.crt, tls.key and ca.crt, such as a mounted Secret of type kubernetes.io/tls")]
    public string Directory { get; init; } = "";

    [Option("FILE", "this program's certificate, with its intermediates (PEM)")]
    public string CertificateFile { get; init; } = "";

    [Option("FILE", "private key of the certificate (PEM)")]
    public string KeyFile { get; init; } = "";

    [Option("FILE", "CA certificates for verifying peers (PEM)")]
    public string CaFile { get; init; } = "";

    [Option(
        "NAMES",
        "DNS names in the certificates of agents, separated by commas. "
            + "A node prefix (node-a.colo-agent) limits a certificate to that node. * allows any")]
    public IReadOnlyList<string> AgentNames { get; init; } = [CertificateNames.Agent];

    [Option("true|false", "reject agents whose certificate does not name a node")]
    public bool NodeNamesRequired { get; init; }

    public bool IsEnabled => Directory.Length > 0 || CertificateFile.Length > 0;

    public string CertificatePath => Or(CertificateFile, "tls.crt");

    public string KeyPath => Or(KeyFile, "tls.key");

    public string CaPath => Or(CaFile, "ca.crt");

    protected virtual (string Option, string Path)[] Needed =>
        [("--tls-certificate-file", CertificatePath), ("--tls-key-file", KeyPath), ("--tls-ca-file", CaPath)];

    public virtual IEnumerable<string> Faults()
    {
        if (Directory.Length == 0 && new[] { CertificateFile, KeyFile, CaFile }.Count(f => f.Length > 0) is not (0 or 3))
        {
            yield return "--tls-certificate-file, --tls-key-file, --tls-ca-file: all three, or none, or --tls-directory";
        }

        foreach ((string option, string path) in Needed.Where(n => n.Path.Length > 0 && !File.Exists(n.Path)))
        {
            yield return $"{option}: no file at '{path}'";
        }
    }

    private string Or(string file, string inDirectory) =>
        file.Length > 0 || Directory.Length == 0 ? file : Path.Combine(Directory, inDirectory);
}
