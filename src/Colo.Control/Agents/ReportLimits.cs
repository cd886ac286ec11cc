using System.Collections.Concurrent;
using Colo.Contracts;
using Google.Protobuf;
using Google.Protobuf.Reflection;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace Colo.Control;

/// <summary>Limits on reports, so that a compromised agent cannot exhaust the control plane's memory.</summary>
internal static class ReportLimits
{
    /// <summary>An ordinary status of a volume has less than 1 KiB. Its longest part is an error message.</summary>
    public const int MaxStatusBytes = 16 << 10;

    /// <summary>The front of a claim's volume has about 110 bytes. This status and one of a volume fit into a small reply.</summary>
    public const int MaxNodeStatusBytes = 47 << 10;

    /// <summary>Limit per message: one status for each volume (--max-volumes is at most 4,096), and one for the node.</summary>
    public const int MaxStatuses = 4096 + 1;

    /// <summary>The limit of the agent API.</summary>
    public const int MaxUidLength = 63;

    /// <summary>Enough for 4,096 volumes of 2 KiB.</summary>
    public const int MaxMessageBytes = 8 << 20;

    /// <summary>For every reply except the list of all volumes. Many such calls can wait for one agent at the same time.</summary>
    public const int MaxSmallReplyBytes = 64 << 10;

    /// <summary>Fields of one status at all depths, with each element of a list. Enough for 80 pools.</summary>
    public const int MaxStatusFields = 1024;

    /// <summary>A front counts as six fields.</summary>
    public const int MaxNodeStatusFields = MaxStatusFields + (NodeStatus.MaxFronts * 6);

    /// <summary>Fields of one reply at all depths.</summary>
    public const int MaxReplyFields = MaxStatuses * 160;

    /// <summary>Cache limit per agent: the size of one message with all its volumes.</summary>
    public const long MaxBytesPerAgent = MaxMessageBytes;

    /// <summary>Cache limit for all agents. It takes about twice as much memory, which is half of the chart's limit.</summary>
    public const long MaxBytes = 128 << 20;

    /// <summary>Memory used by an empty status. Without it, empty statuses would not count toward the limits.</summary>
    public const int StatusOverheadBytes = 512;
}

/// <summary>Checks replies before they are parsed: an empty status takes 2 bytes in a message and hundreds in memory.</summary>
internal sealed class ReplyCheck(Action<int>? received) : Interceptor
{
    /// <summary>gRPC caches state per method object, so reuse one object per method.</summary>
    private readonly ConcurrentDictionary<IMethod, IMethod> methods = new();

    public override AsyncUnaryCall<TResponse> AsyncUnaryCall<TRequest, TResponse>(
        TRequest request, ClientInterceptorContext<TRequest, TResponse> context,
        AsyncUnaryCallContinuation<TRequest, TResponse> continuation) =>
        continuation(request, With(request is StatusRequest { Uid: "" } ? context : SmallReplyHandler.Mark(context)));

    public override AsyncServerStreamingCall<TResponse> AsyncServerStreamingCall<TRequest, TResponse>(
        TRequest request,
        ClientInterceptorContext<TRequest, TResponse> context,
        AsyncServerStreamingCallContinuation<TRequest, TResponse> continuation) =>
        continuation(request, With(context));

    private ClientInterceptorContext<TRequest, TResponse> With<TRequest, TResponse>(
        ClientInterceptorContext<TRequest, TResponse> context)
        where TRequest : class
        where TResponse : class
    {
        Method<TRequest, TResponse> method =
            (Method<TRequest, TResponse>)methods.GetOrAdd(context.Method, _ => new Method<TRequest, TResponse>(
            context.Method.Type, context.Method.ServiceName, context.Method.Name, context.Method.RequestMarshaller,
            Checking(context.Method.ResponseMarshaller)));
        return new(method, context.Host, context.Options);
    }

    /// <summary>Unknown fields are dropped: each would take a hundred times its size.</summary>
    private Marshaller<T> Checking<T>(Marshaller<T> inner)
    {
        MessageDescriptor type = ((IMessage)Activator.CreateInstance<T>()!).Descriptor;
        MessageParser parser = type.Parser.WithDiscardUnknownFields(true);
        return new(
            inner.ContextualSerializer,
            context =>
            {
                received?.Invoke(context.PayloadLength);
                byte[] message = context.PayloadAsNewBuffer();
                Require(message, type);
                CountFields(message, type, ReportLimits.MaxReplyFields);
                return (T)parser.ParseFrom(message);
            });
    }

    /// <summary>Every reply is small or consists of statuses, so limit the size and number of top-level fields.</summary>
    private static void Require(byte[] message, MessageDescriptor type)
    {
        using CodedInputStream fields = new(message);
        int count = 0;
        long before = 0;
        while (fields.ReadTag() is var tag and not 0)
        {
            FieldDescriptor? field = type.FindFieldByNumber(WireFormat.GetTagFieldNumber(tag));
            int maxBytes = IsNodeStatus(field) ? ReportLimits.MaxNodeStatusBytes
                : field == VmReport.Descriptor.Fields[VmReport.SeedFieldNumber] ? ReportLimits.MaxSmallReplyBytes
                : ReportLimits.MaxStatusBytes;
            fields.SkipLastField();
            if (++count > ReportLimits.MaxStatuses)
            {
                throw Refused($"more than {ReportLimits.MaxStatuses - 1} volumes");
            }

            if (fields.Position - before > maxBytes)
            {
                throw Refused($"a status of {fields.Position - before} bytes, and at most {maxBytes} are allowed");
            }

            before = fields.Position;
        }
    }

    /// <summary>Refuses a singular field that comes twice. Protobuf would merge the parts into one message of any size.</summary>
    internal static int CountFields(byte[] message, MessageDescriptor type, int limit)
    {
        using CodedInputStream input = new(message);
        HashSet<int> seen = [];
        int count = 0;
        while (input.ReadTag() is var tag and not 0)
        {
            FieldDescriptor? field = type.FindFieldByNumber(WireFormat.GetTagFieldNumber(tag));
            if (field is { IsRepeated: false } && !seen.Add(field.FieldNumber))
            {
                throw Refused($"the field {field.Name} twice");
            }

            if (field is { FieldType: FieldType.Message } && WireFormat.GetTagWireType(tag) == WireFormat.WireType.LengthDelimited)
            {
                int inner = IsNodeStatus(field) ? ReportLimits.MaxNodeStatusFields : ReportLimits.MaxStatusFields;
                count += CountFields(input.ReadBytes().ToByteArray(), field.MessageType, inner);
            }
            else
            {
                input.SkipLastField();
            }

            if (++count > limit)
            {
                throw Refused($"more than {limit} fields in a {type.Name}");
            }
        }

        return count;
    }

    private static bool IsNodeStatus(FieldDescriptor? field) =>
        field is { FieldType: FieldType.Message } && field.MessageType == NodeStatus.Descriptor;

    private static RpcException Refused(string what) => new(new Status(StatusCode.OutOfRange, $"the agent reports {what}"));
}
