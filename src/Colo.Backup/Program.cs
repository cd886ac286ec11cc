using Colo.Backup.Hosting;
using Colo.Backup.Options;
using Colo.Linux;

PrivateFile.MakeDefault();
return await BackupOptions.Command().RunAsync(args, async options =>
{
    await using WebApplication app = BackupHost.Build(options, TimeProvider.System);
    await app.RunAsync();
});
