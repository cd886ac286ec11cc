using System.Diagnostics;
using System.Globalization;
using System.Text.Json;
using Colo.Contracts;

namespace Colo.Testing.Local;

/// <summary>A volume with real agents, set up and driven through `coloctl local`. Disposing it removes everything.</summary>
public sealed class ColoLocal : IAsyncDisposable
{
    public const string VolumeName = "disk";

    private readonly string directory;
    private readonly Dictionary<string, string> environment = new(StringComparer.Ordinal);

    private string uid = "";

    private ColoLocal(string directory) => this.directory = directory;

    /// <summary>The guest's socket. Its path survives restarts and failovers.</summary>
    public string GuestSocket { get; private set; } = "";

    public string GuestExport { get; private set; } = "";

    /// <summary>The NBD URI of the secondary VM's disk.</summary>
    public string SecondaryViewUri { get; private set; } = "";

    public string Primary { get; private set; } = "";

    public string Secondary { get; private set; } = "";

    public string GuestUri => $"nbd+unix:///{GuestExport}?socket={GuestSocket}";

    /// <summary>Contains the agents' gRPC sockets and the guest's link.</summary>
    public string RunDirectory => Path.GetDirectoryName(GuestSocket)!;

    public VolumeRecord Record => new VolumeRecordFile(Path.Combine(directory, "record"), uid).Read()!;

    /// <param name="directory">Must not exist yet, or be empty.</param>
    /// <param name="sizeBytes">Size of the volume.</param>
    /// <param name="spec">More lines of the manifest's spec, indented by two.</param>
    /// <param name="agent">A program to start in place of colo-agent.</param>
    public static async Task<ColoLocal> UpAsync(string directory, long sizeBytes, string spec = "", string? agent = null)
    {
        Directory.CreateDirectory(directory);
        string manifest = Path.Combine(directory, "volume.yaml");
        await File.WriteAllTextAsync(manifest, string.Create(
            CultureInfo.InvariantCulture,
            $"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolume
            metadata:
              name: {VolumeName}
            spec:
              size: {sizeBytes >> 20}Mi
            {spec}
            """));
        ColoLocal local = new(Path.Combine(directory, "local"));
        if (agent is not null)
        {
            local.environment["COLO_AGENT"] = agent;
        }

        try
        {
            await local.CtlAsync("up", "-f", manifest);
            await local.RefreshAsync();
            return local;
        }
        catch
        {
            await local.DisposeAsync();
            throw;
        }
    }

    /// <summary>Reads the roles and endpoints from the status again.</summary>
    public async Task RefreshAsync()
    {
        using JsonDocument document = JsonDocument.Parse(await CtlAsync("status", "-o", "json"));
        JsonElement status = document.RootElement.GetProperty("status");
        uid = document.RootElement.GetProperty("metadata").GetProperty("uid").GetString()!;
        JsonElement endpoint = status.GetProperty("endpoint");
        string uri = endpoint.GetProperty("uri").GetString()!;
        GuestExport = uri["nbd+unix:///".Length..uri.IndexOf('?', StringComparison.Ordinal)];
        GuestSocket = uri[(uri.IndexOf("socket=", StringComparison.Ordinal) + "socket=".Length)..];
        SecondaryViewUri = endpoint.TryGetProperty("secondaryUri", out JsonElement view) ? view.GetString() ?? "" : "";
        Primary = status.GetProperty("currentPrimary").GetString() ?? "";
        Secondary = status.TryGetProperty("currentSecondary", out JsonElement secondary) ? secondary.GetString() ?? "" : "";
    }

    /// <summary>Adds or changes what the manifests describe.</summary>
    public async Task ApplyAsync(string manifests, params string[] arguments)
    {
        string file = Path.Combine(Path.GetDirectoryName(directory)!, "more.yaml");
        await File.WriteAllTextAsync(file, manifests);
        await CtlAsync(["up", "-f", file, .. arguments]);
    }

    public Task CheckpointAsync() => CtlAsync("checkpoint");

    public int AgentPid(string node)
    {
        string file = File.ReadAllText(Path.Combine(directory, node, "agent.pid"));
        return int.Parse(file.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries)[0], CultureInfo.InvariantCulture);
    }

    /// <summary>Sends SIGKILL at once.</summary>
    public void KillAgent(string node)
    {
        using Process agent = Process.GetProcessById(AgentPid(node));
        agent.Kill();
    }

    public Task StartAgentAsync(string node) => CtlAsync("start-agent", node);

    /// <summary>For example "--for", "Protected".</summary>
    public Task WaitAsync(params string[] arguments) => CtlAsync(["wait", .. arguments]);

    /// <summary>Runs `coloctl local` on this installation.</summary>
    public Task<string> CtlAsync(params string[] arguments) => RunAsync(Built.ProgramsCheckout, arguments);

    public async ValueTask DisposeAsync()
    {
        if (Directory.Exists(directory))
        {
            // The coloctl of a release lacks this option.
            await RunAsync(Built.Repository, "down", "--delete-data");
        }
    }

    private async Task<string> RunAsync(string checkout, params string[] arguments)
    {
        await using RunningTool tool =
            RunningTool.Start(Built.Program(checkout, "Colo.Cli", "coloctl"), ["local", .. arguments, "--dir", directory], environment);
        tool.Process.StandardInput.Close();
        return (await tool.WaitAsync()).EnsureSuccess();
    }
}
