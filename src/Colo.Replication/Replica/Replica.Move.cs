using Colo.Contracts;
using static Colo.Replication.VolumeFaultException;

namespace Colo.Replication;

public sealed partial class Replica
{
    /// <summary>Each step reads the record under the gate, so that a late call cannot undo a newer one.</summary>
    public Task MoveAsync(long term, MoveStep step, PeerSpec? peer, CancellationToken token) => SerialAsync(
        async () =>
        {
            if (peer is not { Node.Length: > 0 } || step is not (MoveStep.Copy or MoveStep.Bind or MoveStep.End))
            {
                throw new VolumeFaultException(VolumeFaultKind.InvalidArgument, "a move needs a step and a peer with a node");
            }

            RequireTerm(term);
            PrimaryRole role = RequirePrimary();
            ReplicaSpec spec = metadata.Current.Spec;
            VolumeRecord record = (await RecordCheck.RequireAsync(RecordsOf(spec), spec, environment.NodeName, token))!;
            bool isAllowed = step == MoveStep.End
                ? peer.Node == record.Secondary && record.NextSecondary != role.Replica.Move?.Node
                : peer.Node == record.NextSecondary && peer.Node != record.Secondary && record.SecondaryState == SecondaryState.InSync;
            RefuseIf(
                !isAllowed,
                $"the record does not allow the step {step} for {peer.Node}. Its secondary is '{record.Secondary}' "
                + $"({record.SecondaryState}), and its next secondary '{record.NextSecondary}'");
            if (step == MoveStep.End && spec.Peer?.Node != peer.Node)
            {
                // This comes first, because the control plane repeats the call only while the status shows the move.
                await metadata.UpdateAsync(known => known with { Spec = known.Spec with { Peer = peer }, PeerGeneration = "" });
            }

            await role.MoveAsync(step, peer, token);
        },
        token);
}
