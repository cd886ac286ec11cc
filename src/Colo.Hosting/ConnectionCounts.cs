using System.Net;

namespace Colo.Hosting;

/// <summary>Thread-safe. Peers on a unix socket count only towards the total.</summary>
public sealed class ConnectionCounts(int most, int mostPerAddress)
{
    private readonly Lock gate = new();
    private readonly List<IPAddress?> open = [];

    /// <returns>False if a limit is reached. After true, the caller must call <see cref="Leave"/>.</returns>
    public bool TryEnter(IPAddress? address)
    {
        lock (gate)
        {
            int ofAddress = address is null ? 0 : open.Count(address.Equals);
            if (open.Count >= most || ofAddress >= mostPerAddress)
            {
                return false;
            }

            open.Add(address);
            return true;
        }
    }

    public void Leave(IPAddress? address)
    {
        lock (gate)
        {
            open.Remove(address);
        }
    }
}
