using System.Collections.Concurrent;
using Colo.Operator.Tests.Kit;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

public sealed class UnansweredRecordTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    [Fact, Trait("Run", "rare")]
    public async Task No_status_is_written_between_an_unanswered_change_of_the_record_and_its_retry()
    {
        ConcurrentQueue<string>? writes = null;
        await using MortalOperator running = await MortalOperator.StartAsync(Cluster, steps: 1, isStep: _ => false, hangs: request =>
        {
            if (writes is null || request.RequestUri!.Segments[^1] != "status")
            {
                return false;
            }

            bool isRecord = request.Content!.Headers.ContentType!.MediaType == "application/json-patch+json";
            writes.Enqueue(isRecord ? "record" : "status");
            return isRecord && writes.Count(write => write == "record") == 1;
        });
        (string primary, string secondary) = await ProtectedVolumeAsync(WithPrimaryOn("a"));
        writes = new();

        await Cluster.Agents[primary].KillAsync();

        await Cluster.StatusIsAsync("v", "currentPrimary", secondary);
        writes.SkipWhile(write => write == "status").Take(2).ShouldBe(["record", "record"]);
    }
}
