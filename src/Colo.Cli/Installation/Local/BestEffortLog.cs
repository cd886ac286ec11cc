namespace Colo.Cli.Installation.Local;

internal static class BestEffortLog
{
    public static void TryWriteLine(this TextWriter log, string line)
    {
        try
        {
            log.WriteLine(line);
            log.Flush();
        }
        catch (IOException)
        {
            // A full file system must not end the control loop.
        }
    }
}
