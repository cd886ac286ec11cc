using Colo.Contracts;

namespace Colo.Vm.Tests;

/// <summary>A guest may have taken control of its QEMU.</summary>
public sealed class MalformedQmpTests
{
    /// <summary>The VM is paused by a disk error, so that the keeper also queries its disks.</summary>
    private const string Paused = """ "return": {"status": "io-error"} """;

    [Theory]
    [InlineData("query-version", """ "return": {"qemu": 11} """)]
    [InlineData("query-status", """ "return": {"status": 1} """)]
    [InlineData("query-status", """ "return": {"status": "\ud800"} """)]
    [InlineData("query-status", """ "return": [] """)]
    [InlineData("query-status", """ "error": "text" """)]
    [InlineData("query-block", """ "return": {} """)]
    [InlineData("query-block", """ "return": [null] """)]
    public async Task A_malformed_answer_fails_the_instance_and_not_the_keeper(string command, string answer)
    {
        VmReport report = await ScriptedQemu.RunUntilFailedAsync(new(), asked => (asked == command ? answer : Paused, null));

        report.Message.ShouldBe($"{command}: QEMU's answer is malformed");
    }
}
