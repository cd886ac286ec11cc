namespace Colo.Linux;

public static class Paths
{
    /// <summary>
    /// True for a file or directory. <see cref="File.Exists"/> returns false after any error, so a failing disk would look like a missing
    /// file.
    /// </summary>
    /// <exception cref="IOException">The answer is unknown.</exception>
    public static bool Exists(string path)
    {
        try
        {
            File.GetAttributes(path);
            return true;
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return false;
        }
        catch (UnauthorizedAccessException e)
        {
            throw new IOException(e.Message, e);
        }
    }
}
