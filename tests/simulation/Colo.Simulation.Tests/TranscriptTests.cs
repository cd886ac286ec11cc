using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Simulation.Tests;

public sealed class TranscriptTests
{
    private static readonly string Folder = Path.Combine(Built.Repository, "tests/simulation/transcripts");
    private static readonly string[] Files = [.. Directory.GetFiles(Folder, "*.txt").Order(StringComparer.Ordinal)];

    /// <summary>One process runs all of them, because compiling the code takes longer than a transcript.</summary>
    private static readonly Lazy<Task<ToolResult>> Replay =
        new(() => Simulator.RunAsync([.. Files.SelectMany(file => new[] { "--replay", file })]));

    public static TheoryData<string> Names => [.. Files.Select(file => Path.GetFileName(file))];

    [Theory, MemberData(nameof(Names))]
    public async Task The_product_does_what_the_transcript_says(string name)
    {
        ToolResult result = await Replay.Value;
        result.ExitCode.ShouldBe(0, result.Error);
        string path = Path.Combine(Folder, name), replayed = result.Output.Split('\f')[Array.IndexOf(Files, path)];
        if (Environment.GetEnvironmentVariable("COLO_WRITE_TRANSCRIPTS") == "1")
        {
            await File.WriteAllTextAsync(path, replayed);
        }

        (await File.ReadAllTextAsync(path)).ShouldBe(replayed, "if the change is intended, run this test with COLO_WRITE_TRANSCRIPTS=1");
    }
}
