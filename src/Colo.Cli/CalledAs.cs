namespace Colo.Cli;

/// <summary>One executable serves as coloctl and, through links in PATH, as kubectl-colo and kubectl_complete-colo.</summary>
internal static class CalledAs
{
    /// <summary>Passes the name on when this program runs itself, because .NET cannot set the argv[0] of a process.</summary>
    public const string Variable = "COLOCTL_CALLED_AS";

    public static string Program { get; } = Environment.GetEnvironmentVariable(Variable) ?? FirstArgument();

    public static bool Plugin => Program == "kubectl-colo";

    public static bool PluginCompletion => Program == "kubectl_complete-colo";

    public static string Command => Plugin || PluginCompletion ? "kubectl colo" : "coloctl";

    /// <summary>The runtime's argv[0] names the assembly, and /proc/self/exe names the link's target.</summary>
    private static string FirstArgument() => Path.GetFileName(File.ReadAllText("/proc/self/cmdline").Split('\0')[0]);
}
