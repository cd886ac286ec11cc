using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Installation.Local;
using Colo.Cli.Output;

namespace Colo.Cli.Ui;

internal static class UiCommand
{
    public static Command Create(Mode mode)
    {
        Command command = new("ui", "Serve a web page with the volumes, VMs and nodes on 127.0.0.1, until Ctrl-C")
        {
            CommonOptions.Port, ClusterOptions.AllNamespaces,
        };
        return mode.Reading(command, ServeAsync);
    }

    private static IUiSource SourceOf(IInstallation installation, ParseResult parsed)
    {
        if (installation is LocalInstallation local)
        {
            return new LocalSource(local, QuotedCommands.Selection);
        }

        // The kubeconfig's current context may change while the page is open, and an action must not follow it.
        ClusterConnection cluster = (ClusterConnection)installation;
        return new ClusterSource(cluster, wantsAll: parsed.GetValue(ClusterOptions.Namespace) is null, parsed.SameCluster(cluster.Context));
    }

    private static async Task<int> ServeAsync(IInstallation installation, ParseResult parsed, CancellationToken token)
    {
        (IUiSource source, int port) = (SourceOf(installation, parsed), parsed.GetValue(CommonOptions.Port));
        string page = Path.Combine(AppContext.BaseDirectory, "ui");
        if (!File.Exists(Path.Combine(page, "index.html")))
        {
            throw new CommandException(ExitCode.Failed, "this build has no web page. In the repository, run `make ui`, which needs npm");
        }

        // A missing cluster or permission is reported here, like in other commands.
        await source.ReadAsync(token);
        UiApi api = new(installation, source, parsed.TimeoutOfReading());
        using UiServer server = new(api, page, port > 0 ? port : FreePort.Find(new HashSet<int>()));
        Console.WriteLine(server.Address);
        await Console.Error.WriteLineAsync("Open this address in a browser. Do not share it: it has your rights. Ctrl-C ends.");
        await server.RunAsync(token);
        return ExitCode.Ok;
    }
}
