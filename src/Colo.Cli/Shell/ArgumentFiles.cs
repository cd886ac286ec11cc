using System.CommandLine.Parsing;

namespace Colo.Cli.Shell;

/// <summary>Replaces @FILE with the words in that file. The library's own reader has no limits, and a loop overflows its stack.</summary>
internal static class ArgumentFiles
{
    private const int MaxFiles = 16;
    private const int MaxCharacters = 1 << 20;

    public static bool TryExpand(string path, out IReadOnlyList<string>? words, out string? error)
    {
        int files = 0;
        try
        {
            (words, error) = ([.. Expand(path)], null);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentException)
        {
            (words, error) = (null, $"@{path}: {e.Message}");
        }

        return error is null;

        IEnumerable<string> Expand(string file) => ++files > MaxFiles
            ? throw new IOException($"it includes more than {MaxFiles} files")
            : WordsIn(file).SelectMany(word => word is ['@', _, ..] ? Expand(word[1..]) : [word]);
    }

    private static IEnumerable<string> WordsIn(string path)
    {
        using StreamReader reader = new(path);
        char[] text = new char[MaxCharacters + 1];
        int length = reader.ReadBlock(text);
        return length > MaxCharacters
            ? throw new IOException("it is larger than 1 MiB")
            : new string(text, 0, length).Split('\n', StringSplitOptions.TrimEntries)
                .Where(line => !line.StartsWith('#')).SelectMany(CommandLineParser.SplitCommandLine);
    }
}
