using System.Collections.Specialized;
using System.Globalization;
using System.Net;
using System.Web;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Volumes.Consumers;
using Colo.Testing;
using k8s;

namespace Colo.Operator.Tests;

public sealed class PodCheckerTests
{
    [Fact]
    public async Task The_checks_of_all_nodes_share_a_few_small_pages()
    {
        TimeProvider time = TimeProvider.System;
        using TwoPages server = new();
        using k8s.Kubernetes api = new(new KubernetesClientConfiguration { Host = "http://127.0.0.1:1" }, server);
        using WorkQueue queue = new("volumes", new(), time);
        using PodChecker checker = new(api, cluster: null!, queue, new() { Csi = true, Namespace = "colo" }, time);
        ReplicatedVolume volume = new()
        {
            Metadata = new() { Name = "disk", Annotations = new Dictionary<string, string> { ["colo.dev/claim"] = "team/data" } },
            Spec = new() { Size = new(1 << 20) },
        };
        string[] nodes = [.. Enumerable.Range(0, 3 * PodChecker.MaxPagesInMemory).Select(i => $"node-{i}")];
        PodChecks checks = new();

        checker.Start(new(new() { Name = "disk", NamespaceProperty = "colo" }, volume), checks, new() { PodsToCheck = nodes });

        await Eventually.TrueAsync(() => server.Lists >= PodChecker.MaxPagesInMemory, "the checks list pods");
        server.Lists.ShouldBe(PodChecker.MaxPagesInMemory);
        server.MayAnswer.SetResult();
        await Eventually.TrueAsync(() => checker.Results(checks).Count == nodes.Length, "all checks have ended");
        checker.Results(checks).Values.ShouldAllBe(check => check.HasPod == true);
    }

    /// <summary>The claim's pod is on the second page.</summary>
    private sealed class TwoPages : DelegatingHandler
    {
        private int lists;

        public int Lists => Volatile.Read(ref lists);

        public TaskCompletionSource MayAnswer { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
        {
            if (!request.RequestUri!.AbsolutePath.EndsWith("/pods", StringComparison.Ordinal))
            {
                return new(HttpStatusCode.NotFound) { Content = new StringContent("{}") };
            }

            Interlocked.Increment(ref lists);
            await MayAnswer.Task.WaitAsync(cancellationToken);
            NameValueCollection query = HttpUtility.ParseQueryString(request.RequestUri.Query);
            int limit = int.Parse(query["limit"]!, CultureInfo.InvariantCulture);
            limit.ShouldBeLessThanOrEqualTo(PodChecker.PageSize);
            (string claim, string next) = query["continue"] is null ? ("other", "second") : ("data", "");
            StringContent page = new(
                $$"""
                {"metadata": {"resourceVersion": "1", "continue": "{{next}}"},
                 "items": [{"metadata": {"name": "pod", "namespace": "team", "resourceVersion": "1"},
                            "spec": {"volumes": [{"name": "a", "persistentVolumeClaim": {"claimName": "{{claim}}"} }]} }]}
                """);
            return new(HttpStatusCode.OK) { Content = page };
        }
    }
}
