using System.Security.Cryptography;
using System.Text;
using Colo.Cli.Installation.Local;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Cli.Backups;

/// <summary>
/// A directory for backups. The first backup marks it, and the installation remembers that. So the empty folder that remains without its
/// disk is not taken for a new target.
/// </summary>
internal sealed class KnownDirectory(LocalLayout layout, string option, string fullPath)
{
    public string FullPath => fullPath;

    public bool IsMarked => Paths.Exists(Note);

    private string Marker => Path.Combine(fullPath, BackupDirectory.Marker);

    private string Note =>
        Path.Combine(layout.BackupDirectories, Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(fullPath))));

    public static async Task<KnownDirectory> FindAsync(LocalLayout layout, string option, string? given, CancellationToken token)
    {
        CommandException missing = new(ExitCode.Usage, $"{option}: the directory '{given}' does not exist");
        KnownDirectory directory = given is [_, ..]
            ? new(layout, option, Path.TrimEndingDirectorySeparator(Path.GetFullPath(given)))
            : throw missing;
        await directory.LimitAsync(
            () =>
            {
                if (!Paths.Exists(directory.FullPath) || !Directory.Exists(directory.FullPath))
                {
                    throw missing;
                }

                if (directory.IsMarked && !Paths.Exists(directory.Marker))
                {
                    throw new CommandException(
                        ExitCode.Failed,
                        $"{option}: {directory.FullPath} has received backups before, and its disk or share is not mounted now. "
                        + $"Mount it. To start anew there, create the empty file {directory.Marker}");
                }
            },
            token);
        return directory;
    }

    /// <summary>Without an installation, no backup follows.</summary>
    public Task MarkAsync(CancellationToken token) => IsMarked || !Paths.Exists(layout.State) ? Task.CompletedTask : LimitAsync(
        () =>
        {
            CreateEmpty(Marker);
            Directories.Create(layout.BackupDirectories);
            CreateEmpty(Note);
        },
        token);

    private static void CreateEmpty(string path)
    {
        if (!Paths.Exists(path))
        {
            File.WriteAllBytes(path, []);
            Directories.RequireSync(Path.GetDirectoryName(path)!);
        }
    }

    private async Task LimitAsync(Action call, CancellationToken token)
    {
        try
        {
            await FileThread.RunAsync(call).WaitAsync(BackupDirectory.DefaultTimeout, token);
        }
        catch (TimeoutException)
        {
            throw new CommandException(
                ExitCode.TimedOut,
                $"{option}: {fullPath} has not answered for {new Duration(BackupDirectory.DefaultTimeout)}. Check its server or disk");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new CommandException(ExitCode.Failed, $"{option}: {e.Message}");
        }
    }
}
