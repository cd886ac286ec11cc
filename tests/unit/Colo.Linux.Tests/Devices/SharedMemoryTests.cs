using System.Globalization;
using Colo.Linux.Devices;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux.Tests.Devices;

public sealed class SharedMemoryTests
{
    private const int LengthBytes = 1 << 20;

    [Fact]
    public void The_content_survives_unmapping_while_a_descriptor_is_open()
    {
        SharedMemory written = SharedMemory.Create("colo-test", LengthBytes);
        using SafeFileHandle duplicate = File.OpenHandle(Link(written), FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite);
        written.GetSpan()[LengthBytes - 1] = 7;
        ((IDisposable)written).Dispose();

        SharedMemory read = new(duplicate);
        read.Memory.Length.ShouldBe(LengthBytes);
        read.GetSpan()[LengthBytes - 1].ShouldBe((byte)7);
        ((IDisposable)read).Dispose();
    }

    [Fact]
    public void All_its_pages_are_locked_in_memory_and_writable_before_they_are_used()
    {
        SharedMemory memory = SharedMemory.Create("colo-test", LengthBytes);
        string[] mapping =
            [.. File.ReadLines("/proc/self/smaps").SkipWhile(l => !l.Contains("memfd:colo-test", StringComparison.Ordinal)).Take(25)];
        KibibytesOf("Locked:").ShouldBe(LengthBytes >> 10);

        // A page is dirty once it was mapped for writing.
        KibibytesOf("Private_Dirty:").ShouldBe(LengthBytes >> 10);
        ((IDisposable)memory).Dispose();

        int KibibytesOf(string field) =>
            int.Parse(mapping.First(l => l.StartsWith(field, StringComparison.Ordinal))
                .Split(' ', StringSplitOptions.RemoveEmptyEntries)[1], CultureInfo.InvariantCulture);
    }

    private static string Link(SharedMemory memory) =>
        string.Create(CultureInfo.InvariantCulture, $"/proc/self/fd/{memory.File.DangerousGetHandle()}");
}
