using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;

namespace Colo.Agent.Volumes;

internal static class SnapshotReaders
{
    /// <summary>
    /// Opens a snapshot on other agents as a <see cref="RedundantDevice"/>, or one on colo-backup. The device's requests fail when the
    /// token is cancelled.
    /// </summary>
    /// <param name="changesSince">If it is not null, the device lists the differences from that snapshot.</param>
    /// <exception cref="IOException">The message does not contain the ticket.</exception>
    public static async Task<IBlockDevice> OpenAsync(
        this SnapshotLocation location, string? changesSince, Func<SnapshotLocation, NbdClientOptions> optionsFor, CancellationToken token)
    {
        IBlockDevice first = await ConnectAsync(location, changesSince, optionsFor, token);
        return location.Node.Length == 0 || changesSince is not null
            ? first
            : new RedundantDevice(first, location.Others.Select(Opener), token);

        Func<CancellationToken, Task<IBlockDevice?>> Opener(SnapshotLocation other) => async stop =>
        {
            try
            {
                return await ConnectAsync(other, changesSince: null, optionsFor, stop);
            }
            catch (Exception e) when (e is IOException || stop.IsCancellationRequested)
            {
                return null;
            }
        };
    }

    private static async Task<IBlockDevice> ConnectAsync(
        SnapshotLocation location, string? changesSince, Func<SnapshotLocation, NbdClientOptions> optionsFor, CancellationToken token)
    {
        try
        {
            SnapshotLocation wanted = changesSince is null ? location : new(location) { Export = location.ChangesSince(changesSince) };
            NbdClientOptions options = optionsFor(wanted);
            options = options with { Endpoint = options.Endpoint with { HasSecretName = true } };
            return new RemoteCopy(await NbdClient.ConnectAsync(options, token), token);
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            // The address comes from another process, so it may also be malformed.
            string server = location.Node.Length > 0 ? location.Node : "its backup";
            throw new IOException($"the snapshot cannot be read from {server}: {e.Message}", e);
        }
    }
}
