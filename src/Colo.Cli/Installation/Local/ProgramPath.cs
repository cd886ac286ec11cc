using System.Runtime.InteropServices;

namespace Colo.Cli.Installation.Local;

/// <summary>Finds the programs that `coloctl local` starts.</summary>
public static class ProgramPath
{
    public static string Agent() => Find("colo-agent", "COLO_AGENT", "Colo.Agent");

    public static string VmKeeper() => Find("colo-vm-keeper", "COLO_VM_KEEPER", "Colo.VmKeeper");

    public static string Backup() => Find("colo-backup", "COLO_BACKUP", "Colo.Backup");

    /// <summary>This program. `dotnet tool run` starts it without an executable of its own.</summary>
    public static string Self() =>
        Path.GetFileName(Environment.ProcessPath) == "dotnet" ? Environment.GetCommandLineArgs()[0] : Environment.ProcessPath!;

    /// <summary>The command that starts a program. An assembly runs on the same installation of .NET as this process.</summary>
    public static string[] CommandOf(string program) => program.EndsWith(".dll", StringComparison.Ordinal)
        ? [Path.GetFullPath("../../../dotnet", RuntimeEnvironment.GetRuntimeDirectory()), program]
        : [program];

    private static string Find(string name, string variable, string project)
    {
        if (Environment.GetEnvironmentVariable(variable) is { Length: > 0 } named)
        {
            return File.Exists(named)
                ? Path.GetFullPath(named)
                : throw new CommandException(ExitCode.Usage, $"{variable} names {named}, which does not exist");
        }

        string beside = Path.Combine(AppContext.BaseDirectory, name);
        if (File.Exists(beside) && File.Exists(beside + ".dll"))
        {
            return beside;
        }

        return FromToolPackage(name) ?? FromArchive(name) ?? FromBuildOutput(name, project) ?? throw new CommandException(
            ExitCode.Usage, $"{name} is neither next to coloctl nor built in this repository. Name it in {variable}");
    }

    /// <summary>The package serves every architecture, so it has only assemblies.</summary>
    private static string? FromToolPackage(string name) => IfExists(Path.Combine(AppContext.BaseDirectory, name, name + ".dll"));

    /// <summary>The archive has its executables at the top, and their assemblies in lib/.</summary>
    private static string? FromArchive(string name)
    {
        string top = Path.GetDirectoryName(Environment.ProcessPath)!;
        return AppContext.BaseDirectory == Path.Combine(top, "lib/coloctl/") ? IfExists(Path.Combine(top, name)) : null;
    }

    private static string? IfExists(string path) => File.Exists(path) ? path : null;

    /// <summary>Looks only in the project's own folder, because another user may have planted a program in a parent directory.</summary>
    private static string? FromBuildOutput(string name, string project)
    {
        string own = Path.TrimEndingDirectorySeparator(AppContext.BaseDirectory);
        if (own.Split(Path.DirectorySeparatorChar) is not [.. var repository, "src", _, "bin", var configuration, var framework])
        {
            return null;
        }

        string bin = Path.Combine(string.Join(Path.DirectorySeparatorChar, repository), "src", project, "bin");
        return new[] { configuration, "Release", "Debug" }.Select(c => Path.Combine(bin, c, framework, name)).FirstOrDefault(File.Exists);
    }
}
