using System.Security.Cryptography;
using System.Text;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Tls;

/// <summary>
/// Signs or denies each CertificateSigningRequest for <see cref="AgentCertificates.Signer"/>. A request that another party denied stays
/// denied. One that a user approved is signed only if it is valid.
/// </summary>
/// <remarks>Requests are paged and not cached, because a compromised agent can create any number of them.</remarks>
internal sealed class AgentCertificateSigner(
    IKubernetes api, OperatorOptions options, TimeProvider time, ILogger<AgentCertificateSigner> log) : IControllerSource, IReconciler
{
    public const string Name = "agentcertificate";

    private const string Approved = "Approved";
    private const string Denied = "Denied";
    private const string Failed = "Failed";

    /// <summary>etcd keeps objects of up to 1.5 MiB, so a page has at most 15 MiB.</summary>
    private const int PageSize = 10;

    /// <summary>Per pass, so that a flood from one agent cannot delay the others. An agent needs one request at a time.</summary>
    private const int MaxAnswersPerPod = 3;

    /// <summary>Delay between passes. An agent waits for it only for its node's first certificate.</summary>
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(2);

    private static readonly ListOptions AgentRequests = new() { FieldSelector = $"spec.signerName={AgentCertificates.Signer}" };

    private readonly ResourceClient<V1CertificateSigningRequest> requests = new(api, ResourceTypes.CertificateSigningRequests, time);
    private readonly ResourceClient<V1Pod> pods = new(api, ResourceTypes.Pods, time);
    private readonly AgentAuthority authority = new(options.SigningCertificateFile, options.SigningKeyFile, time);
    private string lastError = "";
    private (long EndedAt, TimeSpan Took) lastPass;

    private string Account => $"system:serviceaccount:{options.Namespace}:{options.AgentServiceAccount}";

    public IEnumerable<ControllerDefinition> DefineControllers() => [ControllerDefinition.OfPasses(Name, this, RetryDelay)];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        // Spend at most half of the time on passes, also on failing ones, because listing many requests loads the API server.
        long start = time.GetTimestamp();
        TimeSpan rest = lastPass.Took - time.GetElapsedTime(lastPass.EndedAt, start);
        if (rest > TimeSpan.Zero)
        {
            return ReconcileResult.After(rest);
        }

        await AnswerAllAsync(token);
        lastPass = (time.GetTimestamp(), time.GetElapsedTime(start));
        return lastError.Length == 0 ? ReconcileResult.After(Interval) : throw new IOException(Printable.Of(lastError, maxLength: 1000));
    }

    private async Task AnswerAllAsync(CancellationToken token)
    {
        Dictionary<string, int> answers = new(StringComparer.Ordinal);
        string error = "";
        try
        {
            await foreach (Resource<V1CertificateSigningRequest> request in requests.EnumerateAsync(AgentRequests, PageSize, token))
            {
                string pod = AgentRequest.PodOf(request.Value.Spec) ?? "";
                int before = answers.GetValueOrDefault(pod);
                if (!request.IsBeingDeleted && IsOpen(request.Value) && before < MaxAnswersPerPod)
                {
                    answers[pod] = before + 1;
                    error = await TryAnswerAsync(request, token) ?? error;
                }
            }
        }
        catch (ApiException e)
        {
            error = e.Message;
        }

        // Log only changes, because this runs every second.
        if (error != lastError && error.Length > 0)
        {
            log.CertificateRequestsNotAnswered(Printable.Of(error, maxLength: 1000));
        }

        lastError = error;
    }

    /// <returns>The reason that the request is still pending. The next pass retries it.</returns>
    private async Task<string?> TryAnswerAsync(Resource<V1CertificateSigningRequest> request, CancellationToken token)
    {
        try
        {
            await AnswerAsync(request, token);
            return null;
        }
        catch (ApiException e) when (e.Kind is ApiErrorKind.Conflict or ApiErrorKind.NotFound)
        {
            // Another party has decided or deleted it.
            return null;
        }
        catch (Exception e) when (e is not OutOfMemoryException && !token.IsCancellationRequested)
        {
            // A malformed request must never crash the operator.
            return $"{request.Key.Name}: {e.Message}";
        }
    }

    private async Task AnswerAsync(Resource<V1CertificateSigningRequest> found, CancellationToken token)
    {
        (AgentRequest? request, string refusal) = AgentRequest.Read(found.Value.Spec, Account);
        V1Pod? pod = request is null ? null : (await pods.FindAsync(new(options.Namespace, request.Pod), token))?.Value;
        if (request is null || request.RefusalFor(pod, options.AgentServiceAccount) is { } why && (refusal = why).Length > 0)
        {
            log.CertificateDenied(found.Key.Name, found.Value.Spec.Username, refusal);
            bool isApproved = Has(found.Value, Approved);
            await DecideAsync(found, isApproved ? Failed : Denied, "NotOfThisAgent", refusal, isApproved ? "status" : "approval", token);
            return;
        }

        string node = pod!.Spec.NodeName;
        if (!Has(found.Value, Approved))
        {
            found = await DecideAsync(
                found, Approved, "AgentOfItsNode", $"the pod {request.Pod} is the agent of {node}", "approval", token);
        }

        await SignAsync(found, request, node, token);
    }

    private static bool IsOpen(V1CertificateSigningRequest request) =>
        request.Status?.Certificate is not { Length: > 0 } && !Has(request, Denied) && !Has(request, Failed);

    private static bool Has(V1CertificateSigningRequest request, string condition) =>
        request.Status?.Conditions?.Any(c => c.Type == condition) == true;

    /// <summary>Writes with the resource version that was read, so that another party's earlier decision is kept.</summary>
    private Task<Resource<V1CertificateSigningRequest>> DecideAsync(
        Resource<V1CertificateSigningRequest> found, string condition, string reason, string message, string subresource,
        CancellationToken token)
    {
        JsonObject document = Document(found);
        document["status"]!["conditions"]!.AsArray().Add(Condition(condition, reason, message));
        return requests.ReplaceAsync(found.Key, document, subresource, token);
    }

    private async Task SignAsync(Resource<V1CertificateSigningRequest> found, AgentRequest request, string node, CancellationToken token)
    {
        JsonObject document = Document(found);
        try
        {
            document["status"]!["certificate"] = Convert.ToBase64String(Encoding.ASCII.GetBytes(authority.Sign(request.Key, node)));
        }
        catch (Exception e) when (e is CryptographicException or IOException or UnauthorizedAccessException)
        {
            // The request is retried. Meanwhile the agent keeps its current certificate.
            throw new IOException(
                $"the certificate of {node} is not signed: {options.SigningCertificateFile}, {options.SigningKeyFile}: {e.Message}", e);
        }

        await requests.ReplaceAsync(found.Key, document, "status", token);
        log.CertificateSigned(node, found.Key.Name);
    }

    private static JsonObject Document(Resource<V1CertificateSigningRequest> found) => new()
    {
        ["apiVersion"] = ResourceTypes.CertificateSigningRequests.ApiVersion,
        ["kind"] = ResourceTypes.CertificateSigningRequests.Kind,
        ["metadata"] = new JsonObject { ["name"] = found.Key.Name, ["resourceVersion"] = found.ResourceVersion },
        ["spec"] = new JsonObject
        {
            ["request"] = Convert.ToBase64String(found.Value.Spec.Request),
            ["signerName"] = found.Value.Spec.SignerName,
            ["usages"] = new JsonArray([.. found.Value.Spec.Usages.Select(u => (JsonNode)u)]),
        },
        ["status"] = new JsonObject
        {
            ["conditions"] = new JsonArray([.. (found.Value.Status?.Conditions ?? []).Select(c => Condition(c.Type, c.Reason, c.Message))]),
        },
    };

    private static JsonObject Condition(string type, string reason, string message) =>
        new() { ["type"] = type, ["status"] = "True", ["reason"] = reason, ["message"] = message };
}
