using System.CommandLine;
using System.Text;
using Colo.Contracts;

namespace Colo.Cli.Local;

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

    /// <summary>Reads the file only once, so it may be a pipe.</summary>
    public static Secret Read(ParseResult parsed)
    {
        string inherited = Environment.GetEnvironmentVariable(Variable) ?? "";

        // The agents and the control loop that a restore starts must not inherit it.
        Environment.SetEnvironmentVariable(Variable, null);
        byte[] password = parsed.GetValue(File) is { } path ? ReadFile(path) : Encoding.UTF8.GetBytes(inherited);
        return password.Length > MaxBytes ? throw new CommandException(ExitCode.Usage, $"the password is longer than {MaxBytes} bytes")
            : string.IsNullOrWhiteSpace(Encoding.UTF8.GetString(password))
                ? throw new CommandException(ExitCode.Usage, $"backups are encrypted. Give a password with {File.Name} or ${Variable}")
            : new Secret(password);
    }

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
            throw new CommandException(ExitCode.Usage, $"{File.Name}: {e.Message}");
        }
    }
}
