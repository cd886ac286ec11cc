using Colo.Contracts;
using Google.Protobuf;

namespace Colo.Control;

/// <summary>
/// Passes the seed of cloud-init to the keepers of one VM. A primary that boots gets a new one. A secondary gets the primary's, because the
/// Secret may have changed since. So the control plane stores no copy of a Secret.
/// </summary>
internal sealed class SeedDelivery
{
    private ByteString forBoot = ByteString.Empty;

    /// <summary>Builds the seed if the VM is about to boot. A takeover never waits for a Secret.</summary>
    /// <returns>The input, with the reason if there can be no seed.</returns>
    public async Task<VmInput> PrepareAsync(string vmName, VmInput input, IVmHost host, CancellationToken token)
    {
        if (input.Record.Primary is null || HasStarted(input.Primary))
        {
            forBoot = ByteString.Empty;
        }

        // In the second case, an earlier control plane has recorded the boot.
        if (!forBoot.IsEmpty || !input.WantsToRun || input is not (
            { Record: { Primary: null, Secondary: null }, Spec.CloudInit: not null, Obstacle: null }
            or { Record.Machine.HasSeed: true, Primary.Report.State: VmState.Idle }))
        {
            return input;
        }

        try
        {
            CloudInitSpec spec = input.Spec.CloudInit ?? new();
            IReadOnlyDictionary<string, byte[]>? secret = spec.SecretName is { } name ? await host.FindSecretAsync(name, token) : null;
            forBoot = ByteString.CopyFrom(SeedImage.Build(vmName, CloudInitData.Of(spec, secret)));
            return input;
        }
        catch (Exception e) when (e is IOException or InvalidDataException)
        {
            return input with
            {
                Obstacle = new("CloudInitUnusable", e.Message),
                Primary = input.Primary.Hosted is { State: HostedState.Present } waiting
                    ? input.Primary with { Hosted = waiting with { Message = e.Message } }
                    : input.Primary,
            };
        }
    }

    public void AddTo(VmOrder order, VmInput input)
    {
        bool secondaryWaits = input.Record is { Machine.HasSeed: true, Secondary.Stage: not InstanceStage.InSync }
            && !HasStarted(input.Secondary);
        if (order.Token == input.Record.Primary?.Token)
        {
            (order.Seed, order.WantsSeed) = (forBoot, secondaryWaits);
        }
        else if (secondaryWaits && input.Primary.Report?.Seed is { Length: <= KeeperMessage.MaxSeedBytes } seed)
        {
            order.Seed = seed;
        }
    }

    private static bool HasStarted(ObservedInstance instance) => instance.Report is { State: not VmState.Idle };
}
