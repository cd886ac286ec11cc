namespace Colo.Cli;

public static class ExitCode
{
    public const int Ok = 0;

    public const int Failed = 1;

    /// <summary>The command line or the manifest is invalid, or the volume does not exist. Nothing was changed.</summary>
    public const int Usage = 2;

    /// <summary>The operation continues in the background.</summary>
    public const int TimedOut = 3;

    /// <summary>The control loop, the cluster or the operator is unreachable.</summary>
    public const int NotRunning = 4;

    /// <summary>A verify found and repaired differences.</summary>
    public const int Different = 5;

    /// <summary>The doctor found no problem, but could not run every check.</summary>
    public const int NotChecked = 6;

    /// <summary>A site's shutdown has cut a guest's power, or left a volume out of sync.</summary>
    public const int NotClean = 7;
}

public sealed class CommandException(int code, string message, Exception? cause = null) : Exception(message, cause)
{
    public int Code { get; } = code;
}
