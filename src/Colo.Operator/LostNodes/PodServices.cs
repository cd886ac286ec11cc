using Colo.Kubernetes;
using Colo.Operator.DeadMounts;
using Colo.Operator.Options;
using Colo.Operator.Volumes;

namespace Colo.Operator.LostNodes;

internal static class PodServices
{
    public static void AddPodRecovery(this IServiceCollection services, OperatorOptions options)
    {
        services.AddSingleton<DeadMountStatus>().AddSingleton<IVolumeCondition>(s => s.GetRequiredService<DeadMountStatus>());
        if (options.Csi)
        {
            services.AddSingleton<ClaimUsers>();
            services.AddSingleton<IControllerSource, DeadMountController>();
        }

        if (options.FreePodsOfLostNodes)
        {
            services.AddSingleton<KubeletLeases>();
            services.AddSingleton<StrandedPods>();
            services.AddSingleton<IControllerSource, LostNodeController>();
        }
    }
}
