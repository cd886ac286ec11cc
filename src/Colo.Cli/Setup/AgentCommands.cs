using System.CommandLine;
using System.Diagnostics;
using Colo.Cli.Installation.Local;
using Colo.Cli.Output;

namespace Colo.Cli.Setup;

internal static class AgentCommands
{
    private static readonly Argument<string> Node = new("node") { Description = "One of node-a, node-b or node-c" };

    public static Command[] Create() => [List(), Start(), Stop(), Logs(), Control()];

    private static Command List()
    {
        Command command = new("agents", "List the agents: node, pid, sockets, log");
        command.SetAction((parsed, _) =>
        {
            LocalLayout layout = parsed.Layout();
            LocalState state = LocalState.LoadRequired(layout);
            foreach (LocalAgent agent in state.Agents)
            {
                int? pid = new AgentProcess(layout, agent).Pid;
                Console.WriteLine($"{agent.Node}: {(pid is null ? "not running" : $"pid {pid}")}");
                Console.WriteLine($"  gRPC:         {layout.AgentSocket(agent.Node)}");
                Console.WriteLine($"  Replication:  {layout.ReplicationSocket(agent.Node)}");
                Console.WriteLine($"  Metrics:      http://127.0.0.1:{agent.MetricsPort}/metrics");
                Console.WriteLine($"  Log:          {layout.AgentLog(agent.Node)}");
            }

            return Task.FromResult(ExitCode.Ok);
        });
        return command;
    }

    private static Command Start()
    {
        Command command = new("start-agent", "Start a node's agent, or replace a hung one. A former primary rejoins as secondary") { Node };
        command.SetAction(async (parsed, token) =>
        {
            (LocalLayout layout, LocalState state, AgentProcess process) = Find(parsed, parsed.GetValue(Node)!);
            if (process.Pid is { } pid)
            {
                if (await process.AnswersAsync(token))
                {
                    Console.WriteLine($"the agent of {process.Node} is already running (pid {pid})");
                    return ExitCode.Ok;
                }

                Console.WriteLine($"the agent of {process.Node} does not answer (pid {pid}), so it is replaced");
                await process.KillAsync(token);
            }

            layout.Create();

            // The agent creates missing pools itself, and runs even if one has failed.
            layout.CreateNode(process.Node, pools: []);
            process.Start(ProgramPath.Agent(), state);
            await process.WaitUntilAnsweringAsync(token);
            Console.WriteLine($"the agent of {process.Node} answers (pid {process.Pid})");
            return ExitCode.Ok;
        });
        return command;
    }

    private static Command Stop()
    {
        Option<bool> kill = new("--kill") { Description = "Send SIGKILL to simulate a node failure" };
        Command command = new("stop-agent", "Stop a node's agent") { Node, kill };
        command.SetAction(async (parsed, token) =>
        {
            (_, _, AgentProcess process) = Find(parsed, parsed.GetValue(Node)!);
            bool stopped = parsed.GetValue(kill) ? await process.KillAsync(token) : await process.StopAsync(token);
            Console.WriteLine(stopped ? $"the agent of {process.Node} has stopped" : $"the agent of {process.Node} is not running");
            return ExitCode.Ok;
        });
        return command;
    }

    public static Command KillNode()
    {
        Command command =
            new("kill-node", "Kill a node's agent and VMs at once. `coloctl local start-agent` brings the node back") { Node };
        command.SetAction((parsed, _) =>
        {
            (LocalLayout layout, LocalState state, AgentProcess agent) = Find(parsed, parsed.GetValue(Node)!);
            agent.KillWithVms(state);
            Console.WriteLine($"{agent.Node} is dead");
            return Task.CompletedTask;
        });
        return command;
    }

    private static Command Logs()
    {
        Argument<string> whose = new("process") { Description = "A node, or control", DefaultValueFactory = _ => "control" };
        Option<bool> follow = new("--follow", "-f") { Description = "Keep printing new lines" };
        Option<int> lines = new("--lines", "-n")
        {
            Description = "Number of lines to show",
            DefaultValueFactory = _ => 50,
            CustomParser = result => CommonOptions.ParseNumber(result, "--lines", int.MinValue, int.MaxValue),
        };
        Command command = new("logs", "Show a log") { whose, follow, lines };
        command.SetAction(async (parsed, token) =>
        {
            LocalLayout layout = parsed.Layout();
            string name = parsed.GetValue(whose)!;
            string file = name == "control" ? layout.ControlLog : layout.AgentLog(Find(parsed, name).Process.Node);
            ProcessStartInfo tail =
                new("tail", ["-n", $"{parsed.GetValue(lines)}", .. parsed.GetValue(follow) ? ["-F"] : Array.Empty<string>(), file]);
            using Process process = Process.Start(tail) ?? throw new CommandException(ExitCode.Failed, "tail did not start");
            await process.WaitForExitAsync(token);
            return process.ExitCode == 0 ? ExitCode.Ok : ExitCode.Failed;
        });
        return command;
    }

    private static Command Control()
    {
        Command command = new("control", "Run the control loop here (what `up` starts in the background)") { Hidden = true };
        command.SetAction(async (parsed, token) =>
        {
            using ControlLoop loop = new(parsed.Layout(), Console.Out);
            await loop.RunAsync(token);
            return ExitCode.Ok;
        });
        return command;
    }

    private static (LocalLayout Layout, LocalState State, AgentProcess Process) Find(ParseResult parsed, string node)
    {
        LocalLayout layout = parsed.Layout();
        LocalState state = LocalState.LoadRequired(layout);
        LocalAgent agent = state.Agents.FirstOrDefault(a => a.Node == node)
            ?? throw new CommandException(ExitCode.Usage, $"no node '{node}'. There are: {string.Join(", ", state.Nodes)}");
        return (layout, state, new AgentProcess(layout, agent));
    }
}
