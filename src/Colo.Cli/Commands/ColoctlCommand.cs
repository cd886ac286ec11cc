using System.CommandLine;
using Colo.Cli.Cluster;

namespace Colo.Cli.Commands;

internal static class ColoctlCommand
{
    private const string Purpose =
        """
        Replicated disks for virtual machines.

        Exit codes:
          0  success
          1  failed or refused
          2  invalid command line, or no such volume
          3  timed out
          4  no cluster, CRD, operator or local control loop was found
          5  verify found differences and repaired them
        """;

    public static RootCommand Create()
    {
        RootCommand root = new(Purpose)
        {
            ClusterStatusCommand.Create(),
            ClusterRequestCommands.Checkpoint(),
            ClusterRequestCommands.SwitchOver(),
            ClusterRequestCommands.FailOver(),
            ClusterRequestCommands.Resync(),
            ClusterRequestCommands.Verify(),
            EventsCommand.Create(),
            Local(),
            CompletionCommand.Create(),
        };
        root.HelpName = CalledAs.Command;
        foreach (Option option in ClusterOptions.Everywhere)
        {
            root.Options.Add(option);
        }

        return root;
    }

    private static Command Local()
    {
        Command local = new("local",
            """
            Run replicated volumes on one machine, without Kubernetes.

            Exit codes: 0 success, 1 failed or refused, 2 invalid command line or
            manifest, 3 timed out, 4 not running, 5 verify repaired differences.
            """)
        {
            UpCommand.Create(),
            StatusCommand.Create(),
            RequestCommands.Checkpoint(),
            RequestCommands.SwitchOver(),
            RequestCommands.FailOver(),
            RequestCommands.Verify(),
            RequestCommands.Wait(),
            AgentCommands.List(),
            AgentCommands.Start(),
            AgentCommands.Stop(),
            AgentCommands.Logs(),
            AgentCommands.Control(),
            DownCommand.Create(),
        };
        local.Options.Add(CommonOptions.Dir);
        return local;
    }
}
