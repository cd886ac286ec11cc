using System.CommandLine;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Installation.Local;
using Colo.Cli.Output;

namespace Colo.Cli.Ui;

/// <summary>`ui` and `local ui`.</summary>
internal static class UiCommand
{
    private const string Description = "Serve a web page with the volumes, VMs and nodes on 127.0.0.1, until Ctrl-C";

    public static Command OnCluster()
    {
        Command command = new("ui", Description) { CommonOptions.Port, ClusterOptions.AllNamespaces };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(parsed.TimeoutOfReading());

            // The kubeconfig's current context may change while the page is open, and an action must not follow it.
            string[] same =
            [
                .. parsed.GetValue(ClusterOptions.Kubeconfig) is { } file ? [$"--kubeconfig={file}"] : (string[])[],
                .. cluster.Context is { } context ? [$"--context={context}"] : (string[])[],
            ];
            ClusterSource source = new(cluster, wantsAll: parsed.GetValue(ClusterOptions.Namespace) is null, same);
            return await ServeAsync(source, parsed.GetValue(CommonOptions.Port), cluster.Timeout, token);
        });
        return command.OnCluster();
    }

    public static Command Local()
    {
        Command command = new("ui", Description) { CommonOptions.Port };
        command.SetAction((parsed, token) =>
        {
            LocalLayout layout = parsed.Layout();
            LocalSource source = new(new(layout, WaitOptions.ReadTimeout), parsed.GetResult(LocalOptions.Dir) is { Implicit: false } ? [$"--dir={layout.Root}"] : []);
            return ServeAsync(source, parsed.GetValue(CommonOptions.Port), WaitOptions.ReadTimeout, token);
        });
        return command;
    }

    private static async Task<int> ServeAsync(IUiSource source, int port, TimeSpan timeout, CancellationToken token)
    {
        string page = Path.Combine(AppContext.BaseDirectory, "ui");
        if (!File.Exists(Path.Combine(page, "index.html")))
        {
            throw new CommandException(ExitCode.Failed, "this build has no web page. In the repository, run `make ui`, which needs npm");
        }

        // A missing cluster or permission is reported here, like in other commands.
        await source.ReadAsync(token);
        using UiApi api = new(source, timeout);
        using UiServer server = new(api, page, port > 0 ? port : FreePort.Find(new HashSet<int>()));
        Console.WriteLine(server.Address);
        await Console.Error.WriteLineAsync("Open this address in a browser. Do not share it: it has your rights. Ctrl-C ends.");
        await server.RunAsync(token);
        return ExitCode.Ok;
    }
}
