using Colo.Nbd.Client;

namespace Colo.Nbd.Tests.Client;

public class NbdClientOptionsTests
{
    private static readonly NbdClientOptions Good = new() { Endpoint = NbdEndpoint.Unix("/nowhere") };

    public static TheoryData<NbdClientOptions> Bad => new(
        Good with { MaxInFlight = 0 },
        Good with { MaxInFlight = 5000 },
        Good with { MaxPayloadBytes = 1 },
        Good with { CoalesceBytes = -1 },
        Good with { ReceiveBufferBytes = 100 },
        Good with { RequestTimeout = TimeSpan.Zero },
        Good with { BusyPoll = TimeSpan.FromSeconds(-1) });

    [Theory]
    [MemberData(nameof(Bad))]
    public async Task Options_outside_their_range_are_refused_before_anything_is_opened(NbdClientOptions options) =>
        await Should.ThrowAsync<ArgumentException>(() => NbdClientDevice.ConnectAsync(options));

    [Fact]
    public async Task A_missing_server_is_reported_as_unreachable()
    {
        NbdClientException e = await Should.ThrowAsync<NbdClientException>(() => NbdClientDevice.ConnectAsync(Good));

        e.Kind.ShouldBe(NbdClientErrorKind.Unreachable);
    }

    [Theory]
    [InlineData(NbdClientState.Connected, NbdClientEvent.HandshakeDone)]
    [InlineData(NbdClientState.Failed, NbdClientEvent.HandshakeDone)]
    [InlineData(NbdClientState.Failed, NbdClientEvent.Failed)]
    [InlineData(NbdClientState.Closed, NbdClientEvent.Failed)]
    internal void An_invalid_state_transition_throws(NbdClientState state, NbdClientEvent happened) =>
        Should.Throw<InvalidOperationException>(() => NbdClientTransitions.Next(state, happened));
}
