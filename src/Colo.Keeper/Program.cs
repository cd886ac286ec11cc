using System.Runtime.InteropServices;
using Colo.Keeper;
using Colo.Linux;

PrivateFile.MakeDefault();

// The first process of a container ignores a signal that it does not handle.
using PosixSignalRegistration stop = PosixSignalRegistration.Create(PosixSignal.SIGTERM, _ => Environment.Exit(0));
try
{
    if (args is ["tools", var toolsPath])
    {
        using ToolRunner runner = new(toolsPath);
        runner.Run();
    }
    else if (args is [var path and not "tools"])
    {
        using DescriptorKeeper keeper = new(path);
        keeper.Run();
    }

    Console.Error.WriteLine("usage: colo-keeper [tools] SOCKET");
    return 2;
}
catch (IOException e)
{
    Console.Error.WriteLine($"error: {e.Message}");
    return 1;
}
