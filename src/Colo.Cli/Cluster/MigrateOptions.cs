using System.CommandLine;
using Colo.Cli.Commands;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Cluster;

/// <summary>The options of `vm migrate`, on a cluster and on one machine.</summary>
internal static class MigrateOptions
{
    public const string Description = "Move the running guest to its other node, without a reboot";

    private static readonly Option<bool> Cancel = new("--cancel") { Description = "End the migration that is in progress" };
    private static readonly Option<bool> Upgrade = new("--upgrade") { Description = "Continue in a QEMU of the current image" };

    public static Command AddTo(Command command)
    {
        command.Options.Add(Cancel);
        command.Options.Add(Upgrade);
        command.Validators.Add(result =>
        {
            if (result.IsOn(Cancel) && result.IsOn(Upgrade))
            {
                result.AddError("--cancel and --upgrade exclude each other");
            }
        });
        return command;
    }

    public static VmChange ChangeOf(ParseResult parsed, ProtectedVirtualMachine vm) => VmChange.Migrate(
        parsed.GetValue(Cancel) ? VmRequest.CancelMigration : parsed.GetValue(Upgrade) ? VmRequest.Upgrade : VmRequest.Migrate,
        vm, DateTimeOffset.UtcNow);
}
