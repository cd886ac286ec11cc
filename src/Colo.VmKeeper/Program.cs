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
if (args is [ReaderProgram.Verb, var user, var socket, var dhcpNamespace])
{
    return await ReaderProgram.RunAsync(socket, user, dhcpNamespace);
}

if (args is [HolderProcess.Verb, var qemuUser, var job])
{
    return await HolderProgram.RunAsync(qemuUser, job);
}

if (args is [KvmProbe.Verb])
{
    return await KvmProbe.RunCommandAsync(
        Environment.GetEnvironmentVariable("COLO_QEMU") is [_, ..] qemu ? qemu : new KeeperOptions().Qemu);
}

return await new ProgramCommand<KeeperOptions>(
    "colo-vm-keeper",
    "Supervises the QEMU of one instance of a protected VM. `colo-vm-keeper console DIRECTORY` connects to its serial port. "
        + $"`colo-vm-keeper {KvmProbe.Verb}` exits with 0 if this machine's KVM can run a guest.")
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
