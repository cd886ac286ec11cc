using Colo.Contracts;

namespace Colo.Control;

// Each copy of a VM's snapshot keeps the VM's definition beside its layer.
public sealed partial class SnapshotReconciler
{
    /// <summary>False if a snapshot that is taken now could be on an outdated agent, which keeps no definition.</summary>
    /// <exception cref="SnapshotException">The volume has no record.</exception>
    public async Task<bool> KeepsDefinitionsAsync(CancellationToken token)
    {
        SnapshotInput input = await ReadAsync([], [], token);
        return input.CopyOn(input.Record.Primary) is not null && input.Copies.All(copy => !copy.IsOutdated);
    }

    /// <summary>Returns the encoded <see cref="VmDefinition"/> from the first of these nodes that answers with one.</summary>
    /// <exception cref="SnapshotException">None does.</exception>
    public async Task<string> ReadDefinitionAsync(string id, IReadOnlyList<string> nodes, CancellationToken token)
    {
        ReadVmDefinitionRequest request = new() { Uid = uid, Id = id };
        SnapshotException failure = new(SnapshotRefusal.VolumeNotReady, "no node that answers holds the definition of the VM");
        foreach (string node in nodes)
        {
            try
            {
                string text =
                    (await CallAsync(node, (agent, options) => agent.ReadVmDefinitionAsync(request, options), token)).VmDefinition;
                if (VmDefinition.IsEncoded(text))
                {
                    return text;
                }
            }
            catch (SnapshotException e)
            {
                failure = e;
            }
        }

        throw failure;
    }

    private async Task CopyDefinitionAsync(SnapshotAction.CopyDefinition copy, SnapshotInput input, CancellationToken token)
    {
        string definition = input.DefinitionNodesOf(copy.Id) is [_, ..] nodes
            ? await ReadDefinitionAsync(copy.Id, nodes, token)
            : input.DefinitionInObjectOf(copy.Id)!;
        await StoreDefinitionAsync(copy.Node, copy.Id, definition, token);
    }

    private Task<StoreVmDefinitionReply> StoreDefinitionAsync(string node, string id, string definition, CancellationToken token)
    {
        StoreVmDefinitionRequest request = new() { Uid = uid, Id = id, VmDefinition = definition };
        return CallAsync(node, (agent, options) => agent.StoreVmDefinitionAsync(request, options), token);
    }
}
