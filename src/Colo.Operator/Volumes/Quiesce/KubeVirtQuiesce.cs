using System.Collections.Concurrent;
using System.Net;
using System.Text;
using Colo.Contracts;
using Colo.Kubernetes;
using k8s;

namespace Colo.Operator.Volumes.Quiesce;

/// <summary>The guest thaws itself after <see cref="ThawsItself"/>, so a crash of the operator cannot leave it frozen.</summary>
public sealed class KubeVirtQuiesce(IKubernetes api, ILogger<KubeVirtQuiesce> log)
{
    public static readonly TimeSpan ThawsItself = TimeSpan.FromSeconds(30);

    /// <summary>The limit for a Kubernetes object name (RFC 1123 subdomain).</summary>
    private const int MaxNameLength = 253;

    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(10);

    private readonly ConcurrentDictionary<string, TaskCompletionSource> turns = new(StringComparer.Ordinal);

    /// <summary>Freezes the guest's filesystems. Disposing the result always thaws them.</summary>
    public async Task<IAsyncDisposable> FreezeAsync(ObjectKey guest, CancellationToken token)
    {
        string instance = guest.Name;

        // The name becomes part of a path, in which ".." would address another resource.
        if (instance.Length > MaxNameLength || !instance.Split('.').All(VolumeRules.IsName))
        {
            throw new QuiesceException($"'{instance}' is not a name of a virtual machine");
        }

        string path = $"apis/subresources.kubevirt.io/v1/namespaces/{Uri.EscapeDataString(guest.Namespace)}"
            + $"/virtualmachineinstances/{Uri.EscapeDataString(instance)}";
        Action endTurn = await TakeTurnAsync(path, instance, token);
        Frozen frozen = new(this, log, $"{path}/unfreeze", instance, endTurn);
        try
        {
            await PutAsync($"{path}/freeze", $$"""{"unfreezeTimeout":"{{ThawsItself.TotalSeconds:0}}s"}""", instance, token);
            return frozen;
        }
        catch (Exception e) when (e is OperationCanceledException or QuiesceException { InnerException: not null })
        {
            // Without an answer the guest may be frozen.
            await frozen.DisposeAsync();
            throw;
        }
        catch
        {
            endTurn();
            throw;
        }
    }

    /// <summary>The volumes of one VM freeze it in turn. Otherwise one would thaw it during the checkpoint of another.</summary>
    private async Task<Action> TakeTurnAsync(string path, string instance, CancellationToken token)
    {
        TaskCompletionSource own = new(TaskCreationOptions.RunContinuationsAsynchronously);
        using CancellationTokenSource timeout = CancellationTokenSource.CreateLinkedTokenSource(token);
        timeout.CancelAfter(CallTimeout);
        try
        {
            while (turns.GetOrAdd(path, own) is var current && current != own)
            {
                await current.Task.WaitAsync(timeout.Token);
            }
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            throw new QuiesceException($"virtual machine {instance} is still frozen for the checkpoint of another volume");
        }

        return () =>
        {
            turns.TryRemove(KeyValuePair.Create(path, own));
            own.TrySetResult();
        };
    }

    private async Task PutAsync(string path, string body, string instance, CancellationToken token)
    {
        using CancellationTokenSource bound = CancellationTokenSource.CreateLinkedTokenSource(token);
        bound.CancelAfter(CallTimeout);
        using HttpRequestMessage request = new(HttpMethod.Put, new Uri(api.BaseUri, path))
        {
            Content = new StringContent(body, Encoding.UTF8, "application/json"),
        };
        try
        {
            k8s.Kubernetes client = (k8s.Kubernetes)api;
            if (client.Credentials is not null)
            {
                await client.Credentials.ProcessHttpRequestAsync(request, bound.Token);
            }

            using HttpResponseMessage answer = await client.HttpClient.SendAsync(request, bound.Token);
            if (!answer.IsSuccessStatusCode)
            {
                throw new QuiesceException(answer.StatusCode == HttpStatusCode.NotFound
                    ? $"virtual machine {instance} is not running, or KubeVirt is not installed here"
                    : $"virtual machine {instance}: {await answer.Content.ReadAsStringAsync(bound.Token)} ({(int)answer.StatusCode})");
            }
        }
        catch (Exception e) when (e is HttpRequestException or IOException or OperationCanceledException && !token.IsCancellationRequested)
        {
            throw new QuiesceException($"virtual machine {instance}: {Cause.Of(e)}", e);
        }
    }

    private sealed class Frozen(KubeVirtQuiesce owner, ILogger log, string path, string instance, Action endTurn) : IAsyncDisposable
    {
        public async ValueTask DisposeAsync()
        {
            try
            {
                // Pass no token, because the guest must thaw even if the checkpoint was cancelled.
                await owner.PutAsync(path, "{}", instance, CancellationToken.None);
            }
            catch (QuiesceException e)
            {
                log.NotThawed(instance, ThawsItself.TotalSeconds, e.Message);
            }
            finally
            {
                endTurn();
            }
        }
    }
}
