using Colo.Contracts;

namespace Colo.Fronts;

/// <summary>The record of a front's volume.</summary>
/// <param name="IsDeletedAsync">Distinguishes a deleted volume from one whose record is lost and will be rebuilt.</param>
public sealed record FrontRecord(IVolumeRecordStore Store, Func<CancellationToken, Task<bool>> IsDeletedAsync)
{
    /// <summary>Throws only if it is cancelled. Any failure counts as no answer, because waiting is always safe.</summary>
    public async Task<RecordAnswer> ReadAsync(CancellationToken token)
    {
        string? failure = null;
        try
        {
            try
            {
                if (await Store.ReadAsync(token) is { } record)
                {
                    return new(record, IsDeleted: false, failure);
                }
            }
            catch (InvalidDataException e)
            {
                failure = e.Message;
            }

            return new(null, await IsDeletedAsync(token), failure);
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            return new(null, IsDeleted: false, e.Message);
        }
    }
}

/// <param name="Record">Null if it does not exist, or after a failure.</param>
public sealed record RecordAnswer(VolumeRecord? Record, bool IsDeleted, string? Failure);
