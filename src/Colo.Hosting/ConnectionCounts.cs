using System.Net;

namespace Colo.Hosting;

/// <summary>Thread-safe. Peers on a unix socket count only towards the total.</summary>
public sealed class ConnectionCounts(int most, int mostPerAddress)
{
    private readonly Lock gate = new();
    private readonly Dictionary<IPAddress, int> byAddress = [];
    private int all;

    /// <returns>False if a limit is reached. After true, the caller must call <see cref="Leave"/>.</returns>
    public bool TryEnter(IPAddress? address)
    {
        lock (gate)
        {
            int ofAddress = address is null ? 0 : byAddress.GetValueOrDefault(address);
            if (all >= most || ofAddress >= mostPerAddress)
            {
                return false;
            }

            all++;
            if (address is not null)
            {
                byAddress[address] = ofAddress + 1;
            }

            return true;
        }
    }

    public void Leave(IPAddress? address)
    {
        lock (gate)
        {
            all--;
            if (address is null)
            {
                return;
            }

            int left = byAddress[address] - 1;
            if (left > 0)
            {
                byAddress[address] = left;
            }
            else
            {
                byAddress.Remove(address);
            }
        }
    }
}
