using System.Globalization;

namespace Colo.Agent.Options;

public static class GuestSockets
{
    /// <summary>Only read and write permissions apply to a socket.</summary>
    private const UnixFileMode Known =
        UnixFileMode.UserRead | UnixFileMode.UserWrite
        | UnixFileMode.GroupRead | UnixFileMode.GroupWrite
        | UnixFileMode.OtherRead | UnixFileMode.OtherWrite;

    public static uint? ParseGroup(string text) =>
        uint.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out uint group) && group <= int.MaxValue ? group : null;

    public static UnixFileMode? ParseMode(string text)
    {
        if (text.Length is < 3 or > 4 || text.AsSpan().ContainsAnyExceptInRange('0', '7'))
        {
            return null;
        }

        UnixFileMode mode = (UnixFileMode)Convert.ToInt32(text, 8);
        bool ownerMay = mode.HasFlag(UnixFileMode.UserRead | UnixFileMode.UserWrite);
        return ownerMay && (mode & ~Known) == 0 ? mode : null;
    }
}
