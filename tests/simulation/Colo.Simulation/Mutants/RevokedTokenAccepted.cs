using Colo.Contracts;

namespace Colo.Simulation.Mutants;

/// <summary>A primary's gate never forgets a consumer that it has read.</summary>
internal sealed class RevokedTokenAccepted : Mutant
{
    public override IVolumeRecordStore WrapOfGate(IVolumeRecordStore record) => new Remembering(record);

    private sealed class Remembering(IVolumeRecordStore inner) : IVolumeRecordStore
    {
        private IReadOnlyList<VolumeConsumer> known = [];

        public string Location => inner.Location;

        public async Task<VolumeRecord?> ReadAsync(CancellationToken token)
        {
            if (await inner.ReadAsync(token) is not { } read)
            {
                return null;
            }

            known = [.. read.Consumers.UnionBy(known, consumer => consumer.Node, StringComparer.Ordinal)];
            return read with { Consumers = known };
        }

        public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token) => inner.TryCreateAsync(first, token);

        public Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token) =>
            inner.TryReplaceAsync(expected, next, token);

        public Task DeleteAsync(CancellationToken token) => inner.DeleteAsync(token);
    }
}
