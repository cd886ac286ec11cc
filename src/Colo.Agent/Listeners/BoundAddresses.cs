namespace Colo.Agent.Listeners;

/// <summary>The advertised addresses of the listeners, with their actual ports. Set once, when they are bound.</summary>
public sealed class BoundAddresses
{
    private (Func<string> Address, bool IsTcp)? grpc;

    /// <summary>A host:port, or unix:/path if gRPC does not listen on TCP.</summary>
    public string Grpc => grpc?.Address() ?? "";

    public string Replication { get; set; } = "";

    /// <summary>Empty if guests use unix sockets only.</summary>
    public string Guest { get; set; } = "";

    /// <summary>The node's addresses in its replication network, which can change. Null if it was given no such network.</summary>
    public IReadOnlyList<string>? Links { get; set; }

    public void OfferGrpc(Func<string> address, bool isTcp)
    {
        if (grpc is null || (isTcp && !grpc.Value.IsTcp))
        {
            grpc = (address, isTcp);
        }
    }
}
