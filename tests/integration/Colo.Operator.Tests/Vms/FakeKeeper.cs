using System.Net.Sockets;
using Colo.Contracts;

namespace Colo.Operator.Tests.Vms;

/// <summary>A keeper without QEMU that reaches each goal at once.</summary>
internal sealed class FakeKeeper : IAsyncDisposable
{
    private readonly Socket listener = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
    private readonly CancellationTokenSource end = new();
    private readonly Task serving;
    private readonly string machineType;
    private VmState state;

    /// <param name="machineType">A VM can migrate only if its keeper reports one. The copy then never ends.</param>
    public FakeKeeper(VmDirectory directory, string machineType = "")
    {
        this.machineType = machineType;
        Directory.CreateDirectory(directory.Root);
        listener.Bind(new UnixDomainSocketEndPoint(directory.KeeperSocket));
        listener.Listen();
        serving = ServeAsync();
    }

    public bool IsPoweredOff => state == VmState.PoweredOff;

    /// <summary>The secondary to which this primary has connected.</summary>
    public long SecondaryToken { get; private set; }

    public VmOrder? LastOrder { get; private set; }

    /// <summary>Set it to let this secondary follow.</summary>
    public bool HasPrimary { get; set; }

    public bool IgnoresShutdown { get; init; }

    public bool HasGuestAgent { get; set; }

    public async ValueTask DisposeAsync()
    {
        await end.CancelAsync();
        await serving.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        listener.Dispose();
        end.Dispose();
    }

    private async Task ServeAsync()
    {
        while (true)
        {
            using Socket agent = await listener.AcceptAsync(end.Token);
            try
            {
                await KeeperMessage.SendAsync(agent, Obey(await KeeperMessage.ReceiveAsync(agent, VmOrder.Parser, end.Token)), end.Token);
            }
            catch (Exception e) when (e is IOException or SocketException)
            {
                // The operator has replaced its order.
            }
        }
    }

    private VmReport Obey(VmOrder order)
    {
        state = order.Goal switch
        {
            VmGoal.Run => VmState.Running,
            VmGoal.Protect => VmState.Protected,
            VmGoal.Migrate => order.Secondary.Token == 0 ? VmState.Running : VmState.Migrating,
            VmGoal.Follow => HasPrimary ? VmState.Following : VmState.Listening,
            VmGoal.ShutDown when !IgnoresShutdown => VmState.PoweredOff,
            _ => state,
        };
        SecondaryToken = order.Secondary?.Token ?? 0;
        LastOrder = order;
        long plugId = order.Plug.Length > 0 ? VolumeDocument.FromJson<VmPlug>(order.Plug).Id : 0;
        return new()
        {
            Version = (long)state + 1 + plugId,
            PlugId = plugId,
            Revision = order.Revision,
            State = state,
            Qemu = "fake",
            SecondaryToken = SecondaryToken,
            MachineType = machineType,
            Addresses = { HasGuestAgent ? ["192.0.2.7"] : Array.Empty<string>() },
        };
    }
}
