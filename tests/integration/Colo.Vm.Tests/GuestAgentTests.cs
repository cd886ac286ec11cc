using Colo.Testing;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

public sealed class GuestAgentTests
{
    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public async Task An_old_agent_is_understood_and_its_answers_to_an_earlier_client_are_skipped()
    {
        await using OldGuestAgent guest = new((command, _) => command == "guest-fsfreeze-status"
            ? """ "return": "thawed" """
            : """ "return": [{"ip-addresses": [{"ip-address": "10.0.0.5"}]}] """);

        (await guest.Client.IsFrozenAsync(Token)).ShouldBeFalse();
        (await guest.Client.ReadAddressesAsync(Token)).ShouldBe(["10.0.0.5"]);
    }

    [Fact]
    public async Task A_shutdown_has_no_answer_unless_it_is_rejected()
    {
        await using OldGuestAgent willing = new((_, _) => null), unwilling = new((_, _) => OldGuestAgent.Error("it is disabled"));

        await willing.Client.ShutDownAsync(Token);

        willing.Commands.ShouldBe(["guest-shutdown"]);
        (await Should.ThrowAsync<QmpException>(() => unwilling.Client.ShutDownAsync(Token))).Message.ShouldContain("it is disabled");
    }

    [Theory]
    [InlineData(true), InlineData(false)]
    public async Task An_unanswered_freeze_blocks_the_agent_and_a_poll_does_not(bool freezes)
    {
        await using OldGuestAgent guest = new((_, _) => null);
        using CancellationTokenSource giveUp = new();

        Task asking = freezes ? guest.Client.FreezeAsync(giveUp.Token) : guest.Client.IsFrozenAsync(giveUp.Token);
        await Eventually.TrueAsync(() => !guest.Commands.IsEmpty, "the agent has the command");
        await giveUp.CancelAsync();
        await Task.WhenAny(asking);

        guest.Client.IsBlocked.ShouldBe(freezes);
    }
}
