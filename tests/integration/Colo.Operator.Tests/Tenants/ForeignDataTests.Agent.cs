using Colo.Testing;
using Google.Protobuf.Reflection;
using Grpc.Core;

namespace Colo.Operator.Tests.Tenants;

public sealed partial class ForeignDataTests
{
    [Fact]
    public async Task An_agent_rejects_each_call_and_each_clone_that_gives_a_replica_other_names_also_after_its_release()
    {
        await running.DisposeAsync();
        AgentUnderTest agent = Cluster.Agents[$"{owner["status"]!["currentPrimary"]}"];
        string[] foreign = [$"{Other}/v/{Uid}", $"{Cluster.Namespace}/w/{Uid}"];
        foreach (string source in foreign)
        {
            (await CloneAsync(source)).ShouldContain("another volume has its UID");
        }

        await RejectsAllAsync();
        await agent.Client.ReleaseAsync(
            new() { Volume = new() { Uid = Uid, Term = 1 } }, cancellationToken: TestContext.Current.CancellationToken);
        await RejectsAllAsync();

        async Task<string> CloneAsync(string source)
        {
            string export = $"copy/{source}/{agent.Node}/{Other}/copy/uid", address = agent.ReplicationAddress;
            string uri = address.Split("unix:") is ["", var path] ? $"nbd+unix:///{export}?socket={path}" : $"nbd://{address}/{export}";
            return (await Tool.RunAsync("qemu-io", "-r", "-f", "raw", "-c", "read 0 512", uri)).Error;
        }

        async Task RejectsAllAsync()
        {
            Marshaller<byte[]> bytes = Marshallers.Create<byte[]>(message => message, message => message);
            foreach (MethodDescriptor method in Contracts.Agent.Descriptor.Methods.Where(method => !method.IsServerStreaming))
            {
                foreach (string volume in foreign)
                {
                    Method<byte[], byte[]> call = new(MethodType.Unary, method.Service.FullName, method.Name, bytes, bytes);
                    CallOptions options = new([new("colo-volumes", $"a/b/unknown,{volume}")]);
                    RpcException refusal = await Should.ThrowAsync<RpcException>(
                        async () => await agent.Channel.CreateCallInvoker().AsyncUnaryCall(call, null, options, []));
                    refusal.Status.Detail.ShouldContain("Another volume has its UID", Case.Sensitive, method.Name);
                }
            }
        }
    }
}
