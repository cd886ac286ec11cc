using System.Net;
using Colo.Operator.Volumes.Quiesce;
using k8s;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Operator.Tests;

public sealed class KubeVirtQuiesceTests
{
    [Theory]
    [InlineData("..")]
    [InlineData("../../other/virtualmachineinstances/vm")]
    [InlineData("vm/freeze?x=")]
    [InlineData("VM")]
    [InlineData("")]
    public async Task A_name_that_would_lead_to_another_resource_is_refused_before_any_request(string name)
    {
        using RecordedRequests requests = new();
        QuiesceException refused = await Should.ThrowAsync<QuiesceException>(() => FreezeAsync(requests, name));
        refused.Message.ShouldBe($"'{name}' is not a name of a virtual machine");
        requests.Paths.ShouldBeEmpty();
    }

    [Fact]
    public async Task Two_volumes_of_one_virtual_machine_freeze_it_in_turn()
    {
        using RecordedRequests requests = new();
        using k8s.Kubernetes api = new(new KubernetesClientConfiguration { Host = "http://127.0.0.1:1" }, requests);
        KubeVirtQuiesce quiesce = new(api, NullLogger<KubeVirtQuiesce>.Instance);
        Task<IAsyncDisposable> Freeze() => quiesce.FreezeAsync(new("team", "vm"), CancellationToken.None);

        IAsyncDisposable first = await Freeze();
        Task<IAsyncDisposable> second = Freeze();
        await first.DisposeAsync();
        await (await second).DisposeAsync();

        requests.Paths.Select(p => p.Split('/')[^1]).ShouldBe(["freeze", "unfreeze", "freeze", "unfreeze"]);
    }

    [Fact]
    public async Task A_virtual_machine_is_frozen_by_its_name()
    {
        using RecordedRequests requests = new();
        await (await FreezeAsync(requests, "vm-1.example")).DisposeAsync();
        const string Machine = "/apis/subresources.kubevirt.io/v1/namespaces/team/virtualmachineinstances/vm-1.example";
        requests.Paths.ShouldBe([$"{Machine}/freeze", $"{Machine}/unfreeze"]);
    }

    private static async Task<IAsyncDisposable> FreezeAsync(RecordedRequests requests, string name)
    {
        k8s.Kubernetes api = new(new KubernetesClientConfiguration { Host = "http://127.0.0.1:1" }, requests);
        return await new KubeVirtQuiesce(api, NullLogger<KubeVirtQuiesce>.Instance).FreezeAsync(new("team", name), CancellationToken.None);
    }

    private sealed class RecordedRequests : DelegatingHandler
    {
        public List<string> Paths { get; } = [];

        protected override Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
        {
            Paths.Add(request.RequestUri!.AbsolutePath);
            return Task.FromResult(new HttpResponseMessage(HttpStatusCode.OK));
        }
    }
}
