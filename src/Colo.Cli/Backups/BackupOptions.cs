using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;

namespace Colo.Cli.Backups;

/// <summary>The options that name the backups which a command reads.</summary>
internal static class BackupOptions
{
    public const string Target = "--target", From = "--from";

    /// <param name="isRequired">If false, the command reads a snapshot unless the option is given.</param>
    public static Command WithBackups(this Command command, Mode mode, bool isRequired = true)
    {
        const string OfCluster = $"local backups are in a directory. Use {From}";
        const string OfDirectory = $"a cluster's backups are in a target of the chart. Use {Target}";
        command.Add(mode.ForCluster(Place(Target, "NAME", "Name of a backup target of the chart"), OfCluster));
        command.Add(mode.ForCluster(NodeClient.OperatorNamespace, OfCluster));
        command.Add(mode.ForLocal(Place(From, "DIR", "Directory with the backups"), OfDirectory));
        command.Add(mode.ForLocal(BackupPassword.File, OfDirectory));
        return command;

        Option<string> Place(string name, string value, string description) =>
            new(name) { Description = description, HelpName = value, Required = isRequired };
    }

    /// <returns>Null if the user has named no backups.</returns>
    public static async Task<IBackups?> OpenAsync(IInstallation installation, ParseResult parsed, CancellationToken token) =>
        parsed.GetValue<string>(installation.Mode.IsLocal ? From : Target) is null ? null
        : installation.Mode.IsLocal ? await DirectoryBackups.OpenAsync(installation, parsed, token)
        : await TargetBackups.OpenAsync(installation, parsed, token);
}
