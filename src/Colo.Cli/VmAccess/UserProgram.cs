using System.ComponentModel;
using System.Diagnostics;

namespace Colo.Cli.VmAccess;

/// <summary>Runs a program of the user's PATH on this terminal.</summary>
internal static class UserProgram
{
    /// <summary>Process.Start would look in the working directory first.</summary>
    public static string? Find(string name) => (Environment.GetEnvironmentVariable("PATH") ?? "")
        .Split(Path.PathSeparator, StringSplitOptions.RemoveEmptyEntries)
        .Select(directory => Path.GetFullPath(Path.Combine(directory, name)))
        .FirstOrDefault(File.Exists);

    /// <returns>The program's exit code.</returns>
    public static async Task<int> RunAsync(string name, IEnumerable<string> arguments, CancellationToken token)
    {
        string path = Find(name) ?? throw new CommandException(ExitCode.Failed, $"this command needs {name} in PATH");
        try
        {
            using Process program = Process.Start(path, arguments);
            await using (token.Register(program.Kill))
            {
                await program.WaitForExitAsync(CancellationToken.None);
            }

            return program.ExitCode;
        }
        catch (Win32Exception e)
        {
            throw new CommandException(ExitCode.Failed, e.Message);
        }
    }
}
