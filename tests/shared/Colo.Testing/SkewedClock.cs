namespace Colo.Testing;

/// <summary>Shifts the wall clock of one process with libfaketime. The monotonic clock stays correct.</summary>
/// <param name="Offset">In faketime's syntax, such as +2d or -3h.</param>
public sealed record SkewedClock(string Offset)
{
    private static readonly string Library = Directory.EnumerateFiles("/usr/lib", "libfaketime.so.1", SearchOption.AllDirectories)
        .FirstOrDefault()
        ?? throw new FileNotFoundException("libfaketime.so.1 is missing below /usr/lib: install the package faketime");

    public IReadOnlyDictionary<string, string> Environment { get; } = new Dictionary<string, string>(StringComparer.Ordinal)
    {
        ["LD_PRELOAD"] = Library, ["FAKETIME"] = Offset, ["FAKETIME_DONT_FAKE_MONOTONIC"] = "1", ["DONT_FAKE_MONOTONIC"] = "1",

        // With this workaround for older C libraries, every timed wait returns at once, and the runtime's threads spin.
        ["FAKETIME_FORCE_MONOTONIC_FIX"] = "0",
    };
}
