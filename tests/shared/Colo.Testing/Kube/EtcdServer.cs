using System.Net;
using System.Net.Http.Json;
using System.Text;
using System.Text.Json.Nodes;

namespace Colo.Testing.Kube;

/// <summary>A single etcd on the loopback. It does not sync, because a slow disk would look like a failing control plane.</summary>
internal sealed class EtcdServer : IAsyncDisposable
{
    /// <summary>A port that was free a moment ago may be taken by another test's server before ours has it.</summary>
    private const int PortAttempts = 5;

    private readonly KubeProcess process;
    private readonly HttpClient http;

    private EtcdServer(KubeProcess process, HttpClient http)
    {
        this.process = process;
        this.http = http;
    }

    public Uri Address => http.BaseAddress!;

    /// <param name="isLarge">Allows 8 GiB. etcd also keeps its last 5,000 writes in memory, so it then collects garbage early.</param>
    public static async Task<EtcdServer> StartAsync(string dataDirectory, bool isLarge)
    {
        string log = "", program = await KubePrograms.PathOfAsync("etcd");
        for (int attempt = 0; attempt < PortAttempts; attempt++)
        {
            string client = $"http://127.0.0.1:{LoopbackPort.FindFree()}";
            string peer = $"http://127.0.0.1:{LoopbackPort.FindFree()}";
            KubeProcess process = KubeProcess.Start(
                isLarge ? "env" : program,
                [
                    .. isLarge ? ["GOGC=20", program, $"--quota-backend-bytes={8L << 30}"] : Array.Empty<string>(),
                    "--name=test", "--data-dir=" + dataDirectory, "--unsafe-no-fsync",
                    "--listen-client-urls=" + client, "--advertise-client-urls=" + client,
                    "--listen-peer-urls=" + peer, "--initial-advertise-peer-urls=" + peer, "--initial-cluster=test=" + peer,
                    "--log-level=warn",
                    // A single member elects itself, which would otherwise take up to a second.
                    "--heartbeat-interval=100", "--election-timeout=500",
                ]);
            HttpClient http = new() { BaseAddress = new Uri(client) };
            if (await process.WaitUntilAsync(() => IsHealthyAsync(http)))
            {
                return new EtcdServer(process, http);
            }

            log = process.LogTail;
            http.Dispose();
            await process.DisposeAsync();
        }

        throw new InvalidOperationException("etcd does not start\n" + log);
    }

    /// <summary>Forgets every revision but the newest: lists and watches that go on from an older one are answered 410 Gone.</summary>
    public async Task CompactAsync()
    {
        using HttpResponseMessage range = await http.PostAsJsonAsync("/v3/kv/range", new JsonObject { ["key"] = "AA==" });
        range.EnsureSuccessStatusCode();
        JsonNode answer = JsonNode.Parse(await range.Content.ReadAsStringAsync())!;
        string revision = (string)answer["header"]!["revision"]!;
        using HttpResponseMessage compacted = await http.PostAsJsonAsync(
            "/v3/kv/compaction", new JsonObject { ["revision"] = revision, ["physical"] = true });
        compacted.EnsureSuccessStatusCode();
    }

    /// <inheritdoc cref="KubeApiServer.CopyAsync"/>
    public async Task CopyAsync(string plural, JsonNode metadata, IEnumerable<string> names)
    {
        (string name, string uid) = ((string)metadata["name"]!, (string)metadata["uid"]!);
        JsonNode all = await CallAsync("range", new() { ["key"] = Encode("/"), ["range_end"] = Encode("0"), ["keys_only"] = true });
        string key = all["kvs"]!.AsArray().Select(entry => Decode(entry!["key"]!)).Single(
            one => one.Contains($"/{plural}/", StringComparison.Ordinal)
                && one.EndsWith($"/{metadata["namespace"]}/{name}", StringComparison.Ordinal));
        string value = Decode((await CallAsync("range", new() { ["key"] = Encode(key) }))["kvs"]![0]!["value"]!);
        await Parallel.ForEachAsync(names, async (copy, _) => await CallAsync("put", new()
        {
            ["key"] = Encode(key[..^name.Length] + copy),
            ["value"] = Encode(
                value.Replace(name, copy, StringComparison.Ordinal).Replace(uid, $"{Guid.NewGuid()}", StringComparison.Ordinal)),
        }));

        static string Encode(string bytes) => Convert.ToBase64String(Encoding.Latin1.GetBytes(bytes));

        static string Decode(JsonNode text) => Encoding.Latin1.GetString(Convert.FromBase64String((string)text!));
    }

    public async ValueTask DisposeAsync()
    {
        await process.DisposeAsync();
        http.Dispose();
    }

    /// <summary>While a database of gigabytes grows, etcd lets some requests time out.</summary>
    private async Task<JsonNode> CallAsync(string method, JsonObject request, int attempts = 10)
    {
        using HttpResponseMessage answer = await http.PostAsJsonAsync("/v3/kv/" + method, request);
        return answer.StatusCode == HttpStatusCode.ServiceUnavailable && attempts > 1
            ? await CallAsync(method, request, attempts - 1)
            : JsonNode.Parse(await answer.EnsureSuccessStatusCode().Content.ReadAsStringAsync())!;
    }

    private static async Task<bool> IsHealthyAsync(HttpClient http)
    {
        try
        {
            using HttpResponseMessage answer = await http.GetAsync(new Uri("/health", UriKind.Relative));
            return answer.IsSuccessStatusCode;
        }
        catch (HttpRequestException)
        {
            return false;
        }
    }
}
