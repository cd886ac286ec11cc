using Grpc.Core;

namespace Colo.Agent.Csi;

/// <summary>The errors of CSI calls. The kubelet shows their text in the pod's Events.</summary>
internal static class NodeErrors
{
    public static RpcException Error(StatusCode code, string text) => new(new Status(code, text));

    /// <summary>After a final error, the kubelet assumes that nothing is staged, and does not call NodeUnstageVolume.</summary>
    public static bool IsFinal(Exception error) =>
        error is not (OperationCanceledException or RpcException { StatusCode: StatusCode.Unavailable or StatusCode.Aborted });

    public static string TextOf(Exception error) => error is RpcException call ? call.Status.Detail : error.Message;
}
