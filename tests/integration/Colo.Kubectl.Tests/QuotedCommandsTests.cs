using Colo.Cli;

namespace Colo.KubectlTests;

public sealed class QuotedCommandsTests
{
    [Theory]
    [InlineData("`kubectl colo vm start a`", "`kubectl colo vm start a -n shop --context=b`")]
    [InlineData("`coloctl status -n other a`", "`coloctl status -n other a --context=b`")]
    [InlineData("`kubectl colo standby status`", "`kubectl colo standby status --context=b`")]
    [InlineData("`coloctl local up`, or `coloctl nodes --context=c`", "`coloctl local up`, or `coloctl nodes --context=c`")]
    public void A_quoted_command_acts_on_the_same_cluster_and_namespace(string message, string expected)
    {
        (QuotedCommands.Selection, QuotedCommands.Namespace) = (["--context=b"], "shop");

        QuotedCommands.Complete(message).ShouldBe(expected);
    }
}
