using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.VmAccess;
using Microsoft.Extensions.DependencyInjection.Extensions;

namespace Colo.Operator.Drills;

internal static class DrillServices
{
    public static void AddDrills(this IServiceCollection services)
    {
        services.TryAddSingleton<AgentTunnels>();
        services.TryAddSingleton(all => all.GetRequiredService<ClusterWatch>().Site);
        services.AddSingleton<BackupStep>().AddSingleton<FilesystemStep>().AddSingleton<Clones>().AddSingleton<GuestViews>();
        services.AddSingleton<DrillSteps>().AddSingleton<IControllerSource, DrillController>();
    }
}
