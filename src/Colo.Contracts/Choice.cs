namespace Colo.Contracts;

/// <summary>Lists and parses the protocol's enums for users. It hides "Unspecified", which only the protocol needs.</summary>
public static class Choice
{
    private const string Unspecified = "Unspecified";

    public static IReadOnlyList<string> Names<T>()
        where T : struct, Enum => Names(typeof(T));

    public static IReadOnlyList<string> Names(Type type) => [.. Enum.GetNames(type).Where(n => n != Unspecified)];

    public static T? Parse<T>(string name)
        where T : struct, Enum => Names<T>().Contains(name, StringComparer.Ordinal) ? Enum.Parse<T>(name) : null;

    /// <summary>A peer of a newer version may report a value that this version does not have.</summary>
    public static T Known<T>(T reported, T otherwise)
        where T : struct, Enum => Enum.IsDefined(reported) ? reported : otherwise;
}
