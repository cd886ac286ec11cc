using Grpc.Core;

namespace Colo.Operator.Csi;

/// <summary>The message of an error becomes an Event of the claim, so it says what the user must do.</summary>
internal static class CsiError
{
    public static RpcException Of(StatusCode code, string message) => new(new(code, message));

    public static RpcException Invalid(string message) => Of(StatusCode.InvalidArgument, message);
}
