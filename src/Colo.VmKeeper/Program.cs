using System.Runtime.InteropServices;
using Colo.Hosting;
using Colo.Linux;
using Colo.VmKeeper;
using Microsoft.Extensions.Logging;

if (args is ["console", var directory])
{
    return await SerialConsole.RunAsync(directory);
}

PrivateFile.MakeDefault();
return await new ProgramCommand<KeeperOptions>(
    "colo-vm-keeper",
    "Supervises the QEMU of one instance of a protected VM. `colo-vm-keeper console DIRECTORY` connects to its serial port.")
    .RunAsync(args, async options =>
    {
        using CancellationTokenSource stop = new();
        using PosixSignalRegistration terminate = PosixSignalRegistration.Create(PosixSignal.SIGTERM, signal =>
        {
            signal.Cancel = true;
            stop.Cancel();
        });
        using ILoggerFactory logs = LoggerFactory.Create(logging => logging.UseProgramLog(options.LogFormat));
        await Keeper.RunAsync(options, logs.CreateLogger("Keeper"), stop.Token);
    });
