using System.Globalization;
using System.Runtime.InteropServices;
using Colo.Keeper;
using Colo.Linux;

const string Usage = """
    Keeps the block devices of a node's colo-agent alive while the agent restarts.

    Usage:
      colo-keeper SOCKET [PORT SECONDS]  Hold the descriptors of the agent's devices.
      colo-keeper tools SOCKET           Run mkfs, fsck and mount for the agent.
      colo-keeper --help                 Show this help.

    SOCKET is the path of the unix socket to listen on. Its directory must belong to this user or to root.
    PORT is the kubelet's health port. If no agent runs, and that port is open but does not answer for SECONDS, the devices fail.
    Both are numbers from 1 to 65535.

    After SIGTERM, the tools finish their programs, and a keeper with devices waits up to a minute for an agent.
    If COLO_KEEPER_TOOLS_SOCKET is set, the keeper first waits until the tools on that socket have ended.
    If PORT closes, the node is shutting down, and the keeper waits no longer.
    """;

if (args.Any(a => a is "--help" or "-h"))
{
    Console.WriteLine(Usage);
    return 0;
}

if (args.FirstOrDefault(a => a.StartsWith('-')) is { } option)
{
    Console.Error.WriteLine($"error: unknown option '{option}'\n\n{Usage}");
    return 2;
}

PrivateFile.MakeDefault();

// The first process of a container ignores a signal that it does not handle.
Action exit = () => Environment.Exit(0);
using PosixSignalRegistration stop = Termination.OnSignal(() => exit());
try
{
    if (args is ["tools", var toolsPath])
    {
        using ToolRunner runner = new(toolsPath);
        exit = runner.ExitWhenIdle;
        runner.Run();
    }
    else if (args is [var path and not "tools"])
    {
        Keep(path, kubelet: null);
    }
    else if (args is [not "tools", _, _] && Number(args[1]) is > 0 and var port && Number(args[2]) is > 0 and var seconds)
    {
        Keep(args[0], new KubeletWatch(port, TimeSpan.FromSeconds(seconds)));
    }

    Console.Error.WriteLine(Usage);
    return 2;
}
catch (IOException e)
{
    Console.Error.WriteLine($"error: {e.Message}");
    return 1;
}

void Keep(string socket, KubeletWatch? kubelet)
{
    using DescriptorKeeper keeper = new(socket, kubelet);
    exit = () => keeper.ExitWhenSafe(Environment.GetEnvironmentVariable("COLO_KEEPER_TOOLS_SOCKET"));
    keeper.Run();
}

static int Number(string text) => ushort.TryParse(text, CultureInfo.InvariantCulture, out ushort number) ? number : 0;
