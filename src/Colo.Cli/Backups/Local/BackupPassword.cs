using System.CommandLine;
using System.Text;
using Colo.Contracts;

namespace Colo.Cli.Backups;

/// <summary>The password is never an argument, because every user of the machine can read those.</summary>
internal static class BackupPassword
{
    private const string Variable = "COLO_BACKUP_PASSWORD";

    /// <summary>Keeps a wrong file, such as a disk, out of memory.</summary>
    private const int MaxBytes = 4096;

    public static readonly Option<string?> File = new("--password-file")
    {
        Description = $"File with the password of the backups (default: the value of ${Variable})",
        HelpName = "FILE",
    };

    /// <summary>Reads the file only once, so it may be a pipe. Existing backups open with the value that made them.</summary>
    /// <param name="isForNewBackup">Refuses a variable whose value would not open the backup as RESTIC_PASSWORD.</param>
    public static Secret Read(ParseResult parsed, bool isForNewBackup)
    {
        string inherited = Environment.GetEnvironmentVariable(Variable) ?? "";

        // The agents and the control loop that a restore starts must not inherit it.
        Environment.SetEnvironmentVariable(Variable, null);
        if (parsed.GetValue(File) is { } path)
        {
            return Checked(ReadFile(path), $"{File.Name}: {path}");
        }

        Secret password = inherited.Length > 0
            ? Checked(Encoding.UTF8.GetBytes(inherited), $"${Variable}")
            : throw new CommandException(ExitCode.Usage, $"backups are encrypted. Give a password with {File.Name} or ${Variable}");
        if (DifferenceToRestic(inherited) is { } difference)
        {
            if (isForNewBackup)
            {
                throw new CommandException(ExitCode.Usage, difference);
            }

            Console.Error.WriteLine($"warning: {difference}");
        }

        return password;
    }

    /// <summary>colo-backup reads the value as a file, whereas restic takes the bytes of its variable as they are.</summary>
    private static string? DifferenceToRestic(string value)
    {
        byte[] bytes = Encoding.UTF8.GetBytes(value);

        // The runtime has already replaced each invalid byte.
        return value.Contains('\uFFFD', StringComparison.Ordinal)
            ? $"${Variable} is not valid UTF-8, so restic would reject it. Existing backups have the character U+FFFD in place of each "
                + $"invalid byte. Write the password so, and give it with {File.Name}"
            : !SecretText.OfFile(bytes).SequenceEqual(bytes)
                ? $"${Variable} has white space or a byte order mark around the password, such as the CR of a Windows file, so restic "
                    + "would reject it. Remove that. Existing backups open without it"
                : null;
    }

    private static Secret Checked(byte[] content, string origin) =>
        content.Length > MaxBytes ? throw new CommandException(ExitCode.Usage, $"{origin} is longer than {MaxBytes} bytes")
        : SecretText.OfFile(content).IsEmpty ? throw new CommandException(ExitCode.Usage, $"{origin} contains no password")
        : new(content);

    private static byte[] ReadFile(string path)
    {
        try
        {
            using FileStream file = System.IO.File.OpenRead(path);
            byte[] start = new byte[MaxBytes + 1];
            return start[..file.ReadAtLeast(start, start.Length, throwOnEndOfStream: false)];
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            string cause = e switch
            {
                ArgumentException => "the name is empty",
                FileNotFoundException or DirectoryNotFoundException => $"{path} does not exist",
                UnauthorizedAccessException => $"{path} is a directory, or you may not read it",
                _ => $"{path} cannot be read",
            };
            throw new CommandException(ExitCode.Usage, $"{File.Name}: {cause}");
        }
    }
}
