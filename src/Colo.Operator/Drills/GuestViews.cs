using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.VmAccess;
using Grpc.Core;
using k8s;

namespace Colo.Operator.Drills;

/// <summary>
/// Looks at the guest of a clone. Its screen and console can show the tenant's data, so they are kept in a Secret of the operator's
/// namespace. The operator cannot read that.
/// </summary>
internal sealed partial class GuestViews(IKubernetes api, AgentTunnels tunnels, TimeProvider time, ILogger<GuestViews> log)
{
    /// <summary>The deletion of the clone waits for a look that is in progress.</summary>
    private static readonly TimeSpan LookTimeout = TimeSpan.FromSeconds(5);

    private readonly ResourceClient<JsonObject> secrets =
        new(api, new("", "v1", "secrets", JsonSerializerOptions.Web) { Kind = "Secret", Omitted = ["data"] }, time);

    /// <summary>Null if the clone has no keeper that answers.</summary>
    public Task<BootReport?> ReadReportAsync(ProtectedVirtualMachine clone, CancellationToken token) => LookAsync(
        clone,
        VmChannel.BootReport,
        async session => BootReport.Parser.ParseFrom(await session.ReadToEndAsync(2 * KeeperMessage.MaxConsoleBytes)),
        token);

    /// <summary>Replaces what the workload's former drill has stored.</summary>
    /// <returns>The name of the Secret, or null if there is none now.</returns>
    public async Task<string?> SaveAsync(Standby standby, string workload, ProtectedVirtualMachine? clone, CancellationToken token)
    {
        string name = $"{DrillMarks.NamePrefix}screen-{VolumeFill.IdOf(standby.Metadata.Uid, workload)[..16]}";
        byte[]? screen = clone is null ? null : await LookAsync(clone, VmChannel.Vnc, Screenshot.TakeAsync, token);
        byte[]? console = clone is null ? null : (await ReadReportAsync(clone, token))?.Console.ToByteArray();
        await DeleteAsync(new(standby.Metadata.Namespace, name), token);
        if (screen is null && console is null or [])
        {
            return null;
        }

        var owner = new { apiVersion = standby.ApiVersion, kind = standby.Kind, name = standby.Metadata.Name, uid = standby.Metadata.Uid };
        var secret = new
        {
            metadata = new
            {
                name,
                labels = new JsonObject { [DrillMarks.Label] = standby.Metadata.Name },
                ownerReferences = new[] { owner },
            },
            data = new JsonObject
            {
                [DrillMarks.ScreenKey] = Convert.ToBase64String(screen ?? []),
                [DrillMarks.ConsoleKey] = Convert.ToBase64String(console ?? []),
            },
        };
        try
        {
            await secrets.CreateAsync(standby.Metadata.Namespace, JsonSerializer.SerializeToNode(secret)!, token);
            return name;
        }
        catch (ApiException e) when (!e.IsTransient)
        {
            Rejected(log, name, e.Message);
            return null;
        }
    }

    /// <summary>A Secret that stays is deleted with its Standby.</summary>
    public async Task DeleteAsync(ObjectKey secret, CancellationToken token)
    {
        try
        {
            await secrets.DeleteAsync(secret, uid: null, token);
        }
        catch (ApiException e) when (!e.IsTransient)
        {
            Rejected(log, secret.Name, e.Message);
        }
    }

    private async Task<T?> LookAsync<T>(
        ProtectedVirtualMachine clone, VmChannel channel, Func<SessionBytes, Task<T>> look, CancellationToken token)
        where T : class
    {
        if (clone.Status?.Record.Primary is not { } primary)
        {
            return null;
        }

        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(LookTimeout);
        try
        {
            VmTarget target = new() { VmUid = clone.Metadata.Uid, Token = primary.Token, Channel = channel };
            return await tunnels.UseAsync(primary.Node, target, call => look(new(call, limit.Token)), limit.Token);
        }
        catch (Exception e) when (
            e is AccessRefusedException or RpcException or IOException or OperationCanceledException or InvalidOperationException)
        {
            // A finished gRPC call throws InvalidOperationException.
            token.ThrowIfCancellationRequested();
            return null;
        }
    }

    [LoggerMessage(2295, LogLevel.Warning, "The Secret {Name} for the screen of a drill cannot be written: {Reason}")]
    private static partial void Rejected(ILogger log, string name, string reason);
}
