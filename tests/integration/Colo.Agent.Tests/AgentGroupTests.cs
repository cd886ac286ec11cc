using Colo.Contracts;
using Colo.Testing;

namespace Colo.Agent.Tests;

/// <summary>If agents were no longer reused, all other tests would still pass, but take much longer.</summary>
public sealed class AgentGroupTests
{
    [Fact]
    public async Task The_next_test_gets_the_same_agent_without_its_volumes() => (await UseAgentAsync()).ShouldBe(await UseAgentAsync());

    /// <returns>The agent's process ID.</returns>
    private static async Task<int> UseAgentAsync()
    {
        // No other test has these arguments, so none takes the agent in between.
        await using AgentGroup group = AgentGroup.Borrow("--max-volumes", "7");
        AgentUnderTest agent = await group.StartAsync("a");
        new VolumeRecordFile(group.ArbiterDirectory, "v").TryCreate(new("v", 1, "a", "b", SecondaryState.Syncing)).Done.ShouldBeTrue();
        (await agent.Client.PrepareAsync(AgentPair.Request("v", 1, Role.Primary))).Created.ShouldBeTrue();
        return agent.Pid;
    }
}
