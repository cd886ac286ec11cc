namespace Shouldly;

/// <summary>Part of every test project. Shouldly compares arrays by boxing each element, which takes seconds for a disk image.</summary>
[ShouldlyMethods]
internal static class ByteAssertions
{
    public static void ShouldBe(this byte[]? actual, byte[]? expected, string? customMessage = null)
    {
        if (actual is null || expected is null || !actual.AsSpan().SequenceEqual(expected))
        {
            actual.ShouldBe(expected, ignoreOrder: false, customMessage);
        }
    }
}
