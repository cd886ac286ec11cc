using Colo.Contracts;

namespace Colo.Control;

/// <summary>Decides when damaged blocks need a verify. The same damage gets only one, so a failed repair causes no loop.</summary>
internal sealed class DamageWatch(TimeProvider time)
{
    /// <summary>The primary repairs what a guest reads within a second or two.</summary>
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(5);

    /// <summary>A disk that keeps failing must not be read without a pause.</summary>
    private static readonly TimeSpan Pause = TimeSpan.FromMinutes(1);

    private long? since;
    private (string Damage, string? FormerVerify)? requested;

    /// <param name="secondaries">Those that report.</param>
    public DamageState Update(VolumeStatus? primary, IReadOnlyList<VolumeStatus> secondaries, VerifyStatus? verify)
    {
        VolumeStatus?[] copies = [primary, .. secondaries.OrderBy(Describe, StringComparer.Ordinal)];
        string revised = string.Concat(copies.Select(copy => Unverified(copy, verify)).Order());
        if (primary is null || secondaries.Count == 0
            || (secondaries.All(copy => Describe(copy) == Describe(primary)) && revised.Length == 0))
        {
            (since, requested) = (null, null);
            return DamageState.None;
        }

        string damage = $"{string.Join('/', copies.Select(Describe))}/{revised}";
        since ??= time.GetTimestamp();
        if (verify is { State: VerifyState.Running } || time.GetElapsedTime(since.Value) < Patience)
        {
            return DamageState.Watched;
        }

        if (requested is { } last && verify is not null && verify.Id != last.FormerVerify)
        {
            if (last.Damage == damage && verify.State != VerifyState.Interrupted && VerifyId.ChoiceOf(verify.Id) is null)
            {
                return DamageState.None;
            }

            if (time.GetUtcNow() - verify.Ended < Pause)
            {
                return DamageState.Watched;
            }
        }

        requested = (damage, verify?.Id);
        return DamageState.NeedsVerify;
    }

    /// <summary>After a crash, a copy may have given a damaged block a new checksum. Only a comparison finds that.</summary>
    private static long? Unverified(VolumeStatus? copy, VerifyStatus? verify) =>
        copy?.Checksums?.RevisedSince is { } opened && !(verify?.Started >= DateTimeOffset.FromUnixTimeSeconds(opened.Seconds))
            ? opened.Seconds
            : null;

    private static string Describe(VolumeStatus? copy) =>
        copy?.Checksums is { DamagedBytes: > 0 } report ? $"{report.DamagedBytes} {report.Damaged}" : "";
}
