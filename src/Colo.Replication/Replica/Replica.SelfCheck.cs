namespace Colo.Replication;

// A primary needs its files to continue without its secondary, and after a restart. So both roles check them in advance.
public sealed partial class Replica
{
    private int isCheckingPrimary;

    private bool HasFailedSelfCheck => secondary is { SelfCheck.HasFailed: true };

    /// <summary>
    /// Rewrites every file that a promotion writes, which also repairs a damaged one. A failure becomes the fault in the status. A
    /// primary or an incomplete secondary only checks that its disk is still in the pool. A secondary is skipped during another call.
    /// </summary>
    /// <param name="rewrites">If false, a healthy secondary stores only the age of a checkpoint that it would fail over to.</param>
    public async Task SelfCheckAsync(bool rewrites = true)
    {
        await CheckPrimaryInPlaceAsync();
        if (secondary is not null && await gate.WaitAsync(TimeSpan.Zero))
        {
            try
            {
                await (secondary?.SelfCheck.RunAsync(rewrites) ?? Task.CompletedTask);
            }
            finally
            {
                gate.Release();
            }
        }

        await (secondary?.SelfCheck.FlushBuffersAsync() ?? Task.CompletedTask);
    }

    /// <summary>Runs without the gate, so that a hung pool delays no call.</summary>
    private async Task CheckPrimaryInPlaceAsync()
    {
        if (primary is not { } role || metadata.Known is not { } known || Interlocked.Exchange(ref isCheckingPrimary, 1) == 1)
        {
            return;
        }

        try
        {
            await files.RequireInPlaceAsync(known);
            role.Misplaced = null;
        }
        catch (VolumeFaultException e)
        {
            if (role.Misplaced is null && role == primary)
            {
                log.PrimaryMisplaced(uid, e.Message);
            }

            role.Misplaced = CopyFault.Of(e);
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            // An I/O error proves nothing. The probe of the pool reports one that lasts.
        }
        finally
        {
            Volatile.Write(ref isCheckingPrimary, 0);
        }
    }
}
