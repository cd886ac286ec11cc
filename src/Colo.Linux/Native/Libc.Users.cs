using System.Runtime.InteropServices;

namespace Colo.Linux.Native;

internal static unsafe partial class Libc
{
    [LibraryImport(Library, EntryPoint = "setgroups", SetLastError = true)]
    public static partial int Setgroups(nuint count, uint* groups);

    [LibraryImport(Library, EntryPoint = "setresgid", SetLastError = true)]
    public static partial int Setresgid(uint real, uint effective, uint saved);

    [LibraryImport(Library, EntryPoint = "setresuid", SetLastError = true)]
    public static partial int Setresuid(uint real, uint effective, uint saved);
}
