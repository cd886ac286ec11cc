using Colo.Kubernetes;
using Colo.Operator.DeadMounts;
using Colo.Operator.Options;

namespace Colo.Operator.LostNodes;

internal static class PodServices
{
    public static void AddPodRecovery(this IServiceCollection services, OperatorOptions options)
    {
        services.AddSingleton<DeadMountStatus>();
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
