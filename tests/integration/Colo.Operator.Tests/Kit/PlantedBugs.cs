using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Volumes;
using Microsoft.Extensions.DependencyInjection;

namespace Colo.Operator.Tests.Kit;

/// <summary>Replaces the reconcilers of all controllers but that of the volumes, and breaks the reconcile of one volume.</summary>
internal sealed class PlantedBugs(string brokenVolume) : IVolumeInput, IVolumeCondition
{
    private const string Real = "real";

    private readonly ConcurrentDictionary<string, (WorkQueue Queue, int Workers)> controllers = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<(string Victim, Bug Bug), bool> hits = new();
    private volatile Bug bug;

    public enum Bug
    {
        None,
        Throw,

        /// <summary>The reconcile never ends, and ignores its token.</summary>
        Hang,
    }

    public IEnumerable<string> Controllers => controllers.Keys;

    public string Type => "Planted";

    public void Install(IServiceCollection services)
    {
        foreach (ServiceDescriptor source in services.Where(d => d.ServiceType == typeof(IControllerSource)).ToList())
        {
            services.Remove(source);
            services.Add(source.ImplementationType is { } type
                ? new(source.ServiceType, Real, type, source.Lifetime)
                : new(source.ServiceType, Real, (s, _) => source.ImplementationFactory!(s), source.Lifetime));
        }

        services.AddSingleton<IControllerSource>(s => new Source(this, s.GetKeyedServices<IControllerSource>(Real)));
        services.AddSingleton<IVolumeInput>(this).AddSingleton<IVolumeCondition>(this);
    }

    /// <summary>Gives each worker of each controller a key.</summary>
    public void Plant(Bug next)
    {
        bug = next;
        foreach ((WorkQueue queue, int workers) in controllers.Values)
        {
            for (int i = 0; i < workers; i++)
            {
                queue.Add(new("planted", $"{next}-{i}"));
            }
        }
    }

    /// <param name="victim">A controller, or the broken volume.</param>
    public bool HasHit(string victim) => hits.ContainsKey((victim, bug));

    public async ValueTask<ReconcileRequest> AddAsync(ReconcileRequest request, VolumeSession session, CancellationToken token)
    {
        await (session.Volume.Key.Name == brokenVolume ? HitAsync(brokenVolume) : Task.CompletedTask);
        return request;
    }

    public VolumeCondition? Of(ObjectKey volume, VolumeCondition? before, ReplicatedVolumeStatus status) =>
        bug == Bug.Throw ? throw new PlantedException() : null;

    private Task HitAsync(string victim)
    {
        Bug now = bug;
        hits[(victim, now)] = true;
        return now switch
        {
            Bug.Throw => throw new PlantedException(),
            Bug.Hang => new TaskCompletionSource().Task,
            _ => Task.CompletedTask,
        };
    }

    private ControllerDefinition Break(ControllerDefinition real) => real with
    {
        Reconciler = new Broken(this, real.Name),
        Synced = Task.CompletedTask,
        Watches =
        [
            .. real.Watches,
            (queue, _) =>
            {
                controllers[real.Name] = (queue, real.Workers);
                throw new PlantedException();
            },
        ],
    };

    private sealed class Source(PlantedBugs bugs, IEnumerable<IControllerSource> real) : IControllerSource
    {
        public IEnumerable<ControllerDefinition> DefineControllers() =>
            real.SelectMany(source => source.DefineControllers()).Select(c => c.Name == VolumeController.Name ? c : bugs.Break(c));
    }

    private sealed class Broken(PlantedBugs bugs, string name) : IReconciler
    {
        public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
        {
            await bugs.HitAsync(name);
            return ReconcileResult.Done;
        }
    }

    private sealed class PlantedException : Exception;
}
