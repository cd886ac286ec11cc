using System.Security.Cryptography;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Standbys;
using k8s;

namespace Colo.Operator.Drills;

/// <summary>
/// Runs the drills of each Standby, and writes only status.drill. A drill is recorded there before it creates a clone, and each clone that
/// no recorded drill needs is deleted. So the operator may be killed at any step.
/// </summary>
internal sealed class DrillController(
    IKubernetes api, StandbyWatch watch, DrillSteps steps, Clones clones, SiteWatch site, EventRecorder events, TimeProvider time)
    : IControllerSource, IReconciler
{
    private const int IdLength = 10;

    private static readonly TimeSpan StepPoll = TimeSpan.FromSeconds(1);

    /// <summary>Finds due drills, the end of a pause, and the clones of deleted Standbys.</summary>
    private static readonly TimeSpan IdlePoll = TimeSpan.FromSeconds(10);

    private readonly ResourceClient<Standby> standbys = new(api, StandbyWatch.Type, time);
    private DateTimeOffset leadingSince;

    public IEnumerable<ControllerDefinition> DefineControllers() =>
    [
        new("drill", this)
        {
            Watches = [WatchAsync, KeySources.Every(IdlePoll, time, () => Keys.Concat(clones.Creators))],
            Synced = Task.WhenAll(watch.Informer.Synced, clones.Synced),
            Retries = new() { MaxDelay = IdlePoll },
        },
    ];

    private IEnumerable<ObjectKey> Keys => watch.Informer.List().Select(standby => standby.Key);

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        // The cache may lack this controller's last write, and the clones of the newest drill would then look like leftovers.
        if ((await standbys.FindAsync(key, token))?.Value is not { Metadata.DeletionTimestamp: null, Status: { } stored } standby)
        {
            await steps.CleanUpAsync(key, running: null, token);
            return clones.AnyOf(key) ? ReconcileResult.After(StepPoll) : ReconcileResult.Done;
        }

        DrillInput input = new(standby, time.GetUtcNow(), RandomNumberGenerator.GetHexString(IdLength, lowercase: true))
        {
            Pause = PauseOf(standby),
            HasFormerClones = clones.AnyOf(key),
            LeadingSince = leadingSince,
        };
        DrillStatus planned = DrillPlanner.Plan(input), next = planned;
        DrillRun? run = planned.Running?.Id == stored.Drill?.Running?.Id ? planned.Running : null;
        if (run is not null)
        {
            next = DrillPlanner.Apply(input, planned, await steps.PollAsync(input, planned, token));
        }

        DrillResult? result = next.Results.Except(planned.Results).FirstOrDefault();
        if (result is not null && run!.Step is DrillStep.Cloning or DrillStep.Booting)
        {
            next = await steps.AddScreenAsync(standby, run!, next, token);
        }

        await steps.DeleteScreensAsync(standby, next, token);
        await WriteAsync(key, standby, next, result, token);
        await steps.CleanUpAsync(key, next.Running, token);
        return next.Running is not null || clones.AnyOf(key) ? ReconcileResult.After(StepPoll) : ReconcileResult.Done;
    }

    /// <summary>The core's controller runs the informer. A promotion of one Standby concerns the drills of all.</summary>
    private async Task WatchAsync(WorkQueue queue, CancellationToken token)
    {
        leadingSince = time.GetUtcNow();
        watch.Informer.Changed += OnChange;
        using Subscription subscription = new(() => watch.Informer.Changed -= OnChange);
        await Task.Delay(Timeout.InfiniteTimeSpan, time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await steps.EndCallsAsync();
        token.ThrowIfCancellationRequested();

        void OnChange(ResourceChange<Standby> change) => queue.AddAll(Keys.Append(change.Key));
    }

    private string? PauseOf(Standby standby) =>
        site.Stop is not null ? "Drills wait, because the site is shut down."
        : watch.Informer.List().Select(other => other.Value).Append(standby).FirstOrDefault(IsChangingRole) is { } busy
            ? $"Drills wait for the promotion or demotion of {busy.Metadata.Name}."
        : null;

    private static bool IsChangingRole(Standby standby) =>
        standby.Status?.Request is { Step: StandbyStep.Checking or StandbyStep.Running }
        || (StandbyRequest.Parse(standby.Metadata.Annotations?.GetValueOrDefault(StandbyRequest.Annotation)) is { } request
            && request != StandbyRequest.Parse(standby.Status?.Request?.Request));

    /// <summary>It is not conditional on the resource version, because the rest of the status changes often.</summary>
    private async Task WriteAsync(ObjectKey key, Standby standby, DrillStatus next, DrillResult? result, CancellationToken token)
    {
        if (VolumeDocument.ToJson(next) == VolumeDocument.ToJson(standby.Status!.Drill))
        {
            return;
        }

        JsonNode? value = JsonSerializer.SerializeToNode(next, VolumeDocument.JsonOptions);
        Resource<Standby> written = await standbys.JsonPatchAsync(
            key,
            [
                new JsonObject { ["op"] = "test", ["path"] = "/metadata/uid", ["value"] = standby.Metadata.Uid },
                new JsonObject { ["op"] = "add", ["path"] = "/status/drill", ["value"] = value },
            ],
            "status", token);
        if (result is { Reason: not null })
        {
            events.Record(
                StandbyWatch.Type.ReferenceTo(written), EventType.Warning, EventReason.DrillFailed, $"{result.Workload}: {result.Message}");
        }
    }
}
