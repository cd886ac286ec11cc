using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.InteropServices;
using Colo.Backup.Options;
using Colo.Backup.Restic;
using Colo.Backup.Stores;
using Colo.Contracts;

namespace Colo.Backup.Retention;

/// <summary>Runs restic. It gets the password's file and the keys in its environment, never in its arguments.</summary>
internal sealed class ResticProgram(BackupOptions options, IObjectStore store)
{
    /// <summary>Bounds the time for which a prune keeps the uploads of its repository waiting. The next prune continues.</summary>
    private const long MaxRepackBytes = 20L << 30;

    private const int MaxErrorLength = 400;

    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(10);

    /// <summary>restic prints the store's answer, which may quote these.</summary>
    private static readonly string[] KeyVariables =
        ["HTTPS_PROXY", "AWS_CONTAINER_AUTHORIZATION_TOKEN", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN", "AWS_ACCESS_KEY_ID"];

    public async Task PruneAsync(Repository repository, CancellationToken token)
    {
        // restic writes new packs before it deletes any. On a full filesystem, it can still delete those that are wholly unused.
        long repackBytes = Math.Min(MaxRepackBytes, await store.FreeBytesAsync(token) / 2);
        ProcessStartInfo start = new(options.Restic, ["prune", "--quiet", "--no-cache", $"--max-repack-size={repackBytes}"])
        {
            UseShellExecute = false,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        foreach (string name in start.Environment.Keys.Where(name => name.StartsWith("RESTIC_", StringComparison.Ordinal)).ToList())
        {
            start.Environment.Remove(name);
        }

        start.Environment["RESTIC_PASSWORD_FILE"] = Path.GetFullPath(options.PasswordFile);

        // restic fails on a bad key file that it tries before the right one, and runs scrypt with any parameters.
        start.Environment["RESTIC_KEY_HINT"] = repository.KeyName;

        // Trades time for memory, because restic holds whole trees.
        start.Environment["GOGC"] = "25";
        store.Direct(start, repository.Path);
        using Process restic = Start(start);
        restic.StandardInput.Close();
        Task<string> error = restic.StandardError.ReadToEndAsync(CancellationToken.None);
        Task output = restic.StandardOutput.BaseStream.CopyToAsync(Stream.Null, CancellationToken.None);
        await restic.WaitForExitAsync(token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await (restic.HasExited ? Task.CompletedTask : StopAsync(restic));
        await Task.WhenAll(error, output, restic.WaitForExitAsync(CancellationToken.None));
        token.ThrowIfCancellationRequested();
        if (restic.ExitCode != 0)
        {
            string text = start.Environment.Where(variable => KeyVariables.Contains(variable.Key, StringComparer.Ordinal))
                .Aggregate(await error, (rest, key) => new Secret(key.Value ?? "").RemoveFrom(rest)).Trim().ReplaceLineEndings(" ");
            throw new BackupException(
                text.Contains("already locked", StringComparison.Ordinal) ? FailureReason.RepositoryLocked : FailureReason.StoreUnavailable,
                $"restic ended with status {restic.ExitCode}: {text[Math.Max(0, text.Length - MaxErrorLength)..]}");
        }
    }

    /// <summary>On SIGINT, restic removes its lock. That of a killed one blocks the repository's uploads for half an hour.</summary>
    private static async Task StopAsync(Process restic)
    {
        restic.Signal(PosixSignal.SIGINT);
        using CancellationTokenSource limit = new(StopTimeout);
        await restic.WaitForExitAsync(limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        restic.Kill();
    }

    private static Process Start(ProcessStartInfo start)
    {
        try
        {
            return Process.Start(start)!;
        }
        catch (Win32Exception e)
        {
            throw new BackupException(
                FailureReason.InvalidTarget, $"install restic 0.14 or later to free the space of backups: {e.Message}");
        }
    }
}
