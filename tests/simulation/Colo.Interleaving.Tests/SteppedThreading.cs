using Colo.Interleaving.Tests;

// The compiler prefers these to the ones of the runtime. Only one thread runs at a time, so plain operations are atomic.
// So races of plain fields and reordered memory accesses are not found. To test another class, add its file to this project.
namespace System.Threading;

internal static class Interlocked
{
    public static int Decrement(ref int location)
    {
        Interleavings.Point();
        return --location;
    }

    public static int Increment(ref int location)
    {
        Interleavings.Point();
        return ++location;
    }

    public static long Increment(ref long location)
    {
        Interleavings.Point();
        return ++location;
    }

    public static long Decrement(ref long location)
    {
        Interleavings.Point();
        return --location;
    }

    /// <summary>Only a statistic uses this, so it is no point of the schedule.</summary>
    public static long Add(ref long location, long value) => location += value;

    public static void Or(ref long location, long value)
    {
        Interleavings.Point();
        location |= value;
    }

    public static void And(ref long location, long value)
    {
        Interleavings.Point();
        location &= value;
    }

    public static byte Exchange(ref byte location, byte value) => Exchange<byte>(ref location, value);

    public static T Exchange<T>(ref T location, T value)
    {
        Interleavings.Point();
        T before = location;
        location = value;
        return before;
    }

    public static T CompareExchange<T>(ref T location, T value, T comparand)
    {
        Interleavings.Point();
        T before = location;
        if (EqualityComparer<T>.Default.Equals(before, comparand))
        {
            location = value;
        }

        return before;
    }
}

internal static class Volatile
{
    public static T Read<T>(ref readonly T location)
    {
        Interleavings.Point();
        return location;
    }

    public static void Write(ref byte location, byte value) => Write<byte>(ref location, value);

    public static void Write<T>(ref T location, T value)
    {
        Interleavings.Point();
        location = value;
    }
}

internal sealed class Lock
{
    private bool isHeld;

    public Scope EnterScope()
    {
        Interleavings.Wait(() => !isHeld);
        isHeld = true;
        return new Scope(this);
    }

    public readonly ref struct Scope(Lock owner)
    {
        public void Dispose()
        {
            owner.isHeld = false;
            Interleavings.Point();
        }
    }
}
