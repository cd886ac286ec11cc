using System.Net.Sockets;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Agent.Volumes;

/// <summary>
/// Holds a VM's failed request until its keeper has ended the checkpoints. QEMU pauses the VM on an error, and aborts if a checkpoint
/// begins in that state.
/// </summary>
internal sealed class VmDiskErrors(string socketDirectory)
{
    /// <summary>A keeper needs milliseconds.</summary>
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(5);

    /// <summary>Never throws. Returns at once for a guest without a keeper.</summary>
    public async Task AnnounceAsync(string diskUid, long instanceToken)
    {
        using CancellationTokenSource limit = new(Timeout);
        try
        {
            foreach (string root in VmDirectories.Find(socketDirectory, diskUid, instanceToken))
            {
                using Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
                await PrivateFile.ConnectAsync(socket, Path.Combine(root, VmDirectory.DiskErrorSocketName), limit.Token);
                await socket.ReceiveAsync(new byte[1], limit.Token);
            }
        }
        catch (Exception e) when (e is SocketException or IOException or UnauthorizedAccessException or OperationCanceledException)
        {
            // If QEMU aborts, the secondary VM takes over.
        }
    }
}
