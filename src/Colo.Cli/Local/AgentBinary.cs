namespace Colo.Cli.Local;

public static class AgentBinary
{
    public const string Variable = "COLO_AGENT";
    private const string Name = "colo-agent";

    public static string Find()
    {
        if (Environment.GetEnvironmentVariable(Variable) is { Length: > 0 } named)
        {
            return File.Exists(named)
                ? Path.GetFullPath(named)
                : throw new CommandException(ExitCode.Usage, $"{Variable} names {named}, which does not exist");
        }

        string beside = Path.Combine(AppContext.BaseDirectory, Name);
        if (File.Exists(beside) && File.Exists(beside + ".dll"))
        {
            return beside;
        }

        return FromBuildOutput() ?? throw new CommandException(
            ExitCode.Usage, $"{Name} is neither next to coloctl nor built in this repository. Name it in {Variable}");
    }

    /// <summary>Looks only in src/Colo.Agent/bin, because another user may have planted a program in a parent directory.</summary>
    private static string? FromBuildOutput()
    {
        string own = Path.TrimEndingDirectorySeparator(AppContext.BaseDirectory);
        if (own.Split(Path.DirectorySeparatorChar) is not [.. var repository, "src", _, "bin", var configuration, var framework])
        {
            return null;
        }

        string agent = Path.Combine(string.Join(Path.DirectorySeparatorChar, repository), "src", "Colo.Agent", "bin");
        return new[] { configuration, "Release", "Debug" }.Select(c => Path.Combine(agent, c, framework, Name)).FirstOrDefault(File.Exists);
    }
}
