namespace Colo.Cli.Installation.Local;

/// <summary>A link to the primary's socket. It is replaced by rename, so a client always finds the old or the new primary.</summary>
internal static class GuestLink
{
    public static void Point(string link, string socket)
    {
        if (new FileInfo(link).LinkTarget == socket)
        {
            return;
        }

        string temporary = link + ".new";
        File.Delete(temporary);
        File.CreateSymbolicLink(temporary, socket);
        File.Move(temporary, link, overwrite: true);
    }
}
