using System.Diagnostics;
using System.Net;
using System.Security.Cryptography;
using System.Text.Json.Nodes;
using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>The QMP commands that a lockstep and a live migration share. Both begin with a copy of the memory over TLS.</summary>
internal sealed class MemoryCopy(QmpClient monitor, VmDirectory directory)
{
    /// <summary>The prefix of all objects and character devices that end with the lockstep.</summary>
    public const string Pair = "pair-";

    /// <summary>The prefix of the character devices that lead to the other node.</summary>
    public const string Remote = Pair + "peer-";

    /// <summary>Begins the IDs of the sockets to the process that holds the guest's frames.</summary>
    public const string Holder = Pair + "holder-";

    /// <summary>The ID of the object with the key. It ends with a lockstep, like all objects with its prefix.</summary>
    public const string Key = Pair + "key";

    /// <summary>QEMU's default of 128 MiB/s would only make the copy longer.</summary>
    public const long UnlimitedBytesPerSecond = 10L << 30;

    /// <summary>QEMU's default for the last pass, during which the guest is paused.</summary>
    public const int LongestLastPassMilliseconds = 300;

    public static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(5);

    private const int KeyBytes = 32;

    /// <summary>With a pre-shared key, GnuTLS would choose ChaCha20, for which processors have no instructions.</summary>
    private const string Ciphers = "NORMAL:-CIPHER-ALL:+AES-128-GCM";

    /// <summary>auto-converge slows down a guest that changes its memory faster than it is copied.</summary>
    private static readonly string[] Capabilities = ["return-path", "auto-converge", "pause-before-switchover", "events"];

    /// <summary>On the receiver. The ports are still missing.</summary>
    public static VmEndpoint NewEndpoint(string address, VmOrder order) => new()
    {
        Address = address,
        Key = RandomNumberGenerator.GetHexString(2 * KeyBytes, lowercase: true),
        ComparesPackets = order.ComparePackets,
        OmitsDescription = order.MayOmitDescription,
    };

    /// <exception cref="IOException">The endpoint is invalid.</exception>
    public static IPEndPoint AddressOf(VmEndpoint receiver, int packetPorts) =>
        IPAddress.TryParse(receiver.Address, out IPAddress? address) && receiver.PacketPorts.Count == packetPorts
        && receiver.Key.Length == 2 * KeyBytes && receiver.Key.All(char.IsAsciiHexDigit)
            ? new(address, (ushort)receiver.MigrationPort)
            : throw new IOException("the secondary has not named a valid endpoint");

    /// <param name="migration">The answer to query-migrate.</param>
    public static bool IsOver(QmpValue migration) =>
        migration["status"].OptionalText is null or "none" or "completed" or "failed" or "cancelled";

    public static IOException FailureOf(QmpValue migration) =>
        new($"the memory could not be copied: {migration["error-desc"].OptionalText ?? migration["status"].OptionalText}");

    public static async Task UntilAsync(Func<Task<bool>> isDone, TimeSpan timeout, string failure, CancellationToken token)
    {
        for (long start = Stopwatch.GetTimestamp(); !await isDone(); await Task.Delay(Poll, token))
        {
            if (Stopwatch.GetElapsedTime(start) > timeout)
            {
                throw new IOException(failure);
            }
        }
    }

    /// <summary>Sets everything that an earlier copy may have left.</summary>
    /// <param name="side">Either server or client.</param>
    public async Task PrepareAsync(VmEndpoint endpoint, string side, bool isLockstep, CancellationToken token)
    {
        // Otherwise each checkpoint appends a description of all devices to a buffer, until the primary runs out of memory.
        await monitor.RunAsync(
            "qom-set", new() { ["path"] = "/machine", ["property"] = "suppress-vmdesc", ["value"] = endpoint.OmitsDescription }, token);
        string keyFile = Path.Combine(directory.Qemu, "keys.psk");
        PrivateFile.Replace(keyFile, $"qemu:{endpoint.Key}\n");
        VmDirectory.ShareWithQemu(directory.Qemu, keyFile);
        await monitor.TryRunAsync("object-del", new() { ["id"] = Key }, token);
        await monitor.RunAsync(
            "object-add",
            new() { ["qom-type"] = "tls-creds-psk", ["id"] = Key, ["dir"] = ".", ["endpoint"] = side, ["priority"] = Ciphers }, token);
        JsonArray capabilities = [.. Capabilities.Select(name => Capability(name, isOn: true)), Capability("x-colo", isLockstep)];
        await monitor.RunAsync("migrate-set-capabilities", new() { ["capabilities"] = capabilities }, token);

        // QEMU requires a host name, although a pre-shared key needs none.
        await monitor.RunAsync("migrate-set-parameters", new() { ["tls-creds"] = Key, ["tls-hostname"] = "secondary" }, token);
        await LimitAsync(UnlimitedBytesPerSecond, LongestLastPassMilliseconds, token);

        static JsonNode Capability(string name, bool isOn) => new JsonObject { ["capability"] = name, ["state"] = isOn };
    }

    public Task LimitAsync(long bytesPerSecond, int lastPassMilliseconds, CancellationToken token) => monitor.RunAsync(
        "migrate-set-parameters", new() { ["max-bandwidth"] = bytesPerSecond, ["downtime-limit"] = lastPassMilliseconds }, token);

    /// <summary>QEMU's main loop may hang in a write to the dead node or to the holder. Only out-of-band commands work then.</summary>
    public async Task CutConnectionsAsync(CancellationToken token)
    {
        foreach (QmpValue instance in (await monitor.RunOutOfBandAsync("query-yank", null, token)).Items)
        {
            (string type, string? id) = (instance["type"].Text, instance["id"].OptionalText);
            if (type == "migration" || id?.StartsWith(Remote, StringComparison.Ordinal) == true
                || id?.StartsWith(Holder + "held", StringComparison.Ordinal) == true)
            {
                try
                {
                    JsonObject name = id is null ? new() { ["type"] = type } : new() { ["type"] = type, ["id"] = id };
                    await monitor.RunOutOfBandAsync("yank", new() { ["instances"] = new JsonArray(name) }, token);
                }
                catch (QmpException)
                {
                    // The connection has ended meanwhile.
                }
            }
        }
    }

    public Task<QmpValue> QueryAsync(CancellationToken token) => monitor.RunAsync("query-migrate", null, token);

    /// <summary>Call this in the state pre-switchover, in which the guest is paused.</summary>
    public Task SendLastPassAsync(CancellationToken token) =>
        monitor.RunAsync("migrate-continue", new() { ["state"] = "pre-switchover" }, token);
}
