using Colo.Contracts;
using Google.Protobuf;

namespace Colo.Control;

/// <summary>
/// Passes the end of the guest's console from one instance to the next, on any node. It can hold secrets, so the control plane has it only
/// in memory, and only while an instance lacks it.
/// </summary>
internal sealed class ConsoleDelivery
{
    private ByteString end = ByteString.Empty;

    /// <summary>Call this for each observation. The one that shows the primary's end is the last.</summary>
    public ObservedInstance Note(ObservedInstance primary)
    {
        if (primary.Report is { State: not VmState.Idle, Console: var reported })
        {
            end = reported.Length <= KeeperMessage.MaxConsoleBytes ? reported : ByteString.Empty;
        }

        return primary;
    }

    public void AddTo(VmOrder order, VmInput input)
    {
        bool isPrimary = order.Token == input.Record.Primary?.Token;
        bool partnerStarts = input.Record.Partner is { Stage: not InstanceStage.InSync };
        order.WantsConsole = isPrimary && partnerStarts;
        order.FormerConsole = (isPrimary ? input.Primary.State == VmState.Idle : partnerStarts) ? end : ByteString.Empty;
    }
}
