using System.Collections;
using System.CommandLine;
using Microsoft.Extensions.Configuration;

namespace Colo.Hosting;

/// <summary>Reads the options that were given as an older release spelled them. Each use causes one warning.</summary>
internal sealed class FormerSpellings
{
    private readonly string program;
    private readonly ParseResult parsed;
    private readonly IDictionary environment;
    private readonly Action<string> warn;
    private readonly IConfiguration? file;

    public FormerSpellings(string program, ParseResult parsed, IDictionary environment, Action<string> warn)
    {
        (this.program, this.parsed, this.environment, this.warn) = (program, parsed, environment, warn);
        if (parsed.GetResult(ConfigFile)?.Tokens is [.., var path])
        {
            file = Load(path.Value);
            warn($"--config is deprecated. Use options or environment variables instead, which `{program} --help` lists");
        }
    }

    /// <summary>A JSON file with the names of the options' properties as its keys.</summary>
    public static Option<string[]> ConfigFile { get; } = new("--config") { Hidden = true, Arity = ArgumentArity.OneOrMore };

    public string[]? OnCommandLine(ProgramOption option) =>
        option.FormerSyntax is { } former && parsed.GetResult(former)?.Tokens is [.., var last]
            ? Translate(former.Name, last.Value + option.FormerUnit, "--" + option.Name)
            : null;

    public string[]? InEnvironment(ProgramOption option) =>
        option.FormerSyntax is { } former && OptionVariable.Of(program, former) is var variable
        && environment[variable] is string { Length: > 0 } value
            ? Translate(variable, value + option.FormerUnit, OptionVariable.Of(program, option.Syntax))
            : null;

    /// <summary>True if the last use of the option on the command line has the former spelling.</summary>
    public bool IsLastOnCommandLine(ProgramOption option) => option.FormerSyntax is { } former
        && parsed.Tokens.LastOrDefault(token => token.Value == former.Name || token.Value == option.Syntax.Name)?.Value == former.Name;

    /// <summary>An empty variable overrides the file too, and so restores the default.</summary>
    public string[]? InFile(ProgramOption option) =>
        file?[option.FileKey] is { Length: > 0 } value && environment[OptionVariable.Of(program, option.Syntax)] is null
            ? [value + option.FormerUnit]
            : null;

    /// <summary>Adds the pairs of the file and of the environment before <paramref name="given"/>. The last of each name counts.</summary>
    public string[] WithPairs(ProgramOption option, string[] given)
    {
        string prefix = OptionVariable.Of(program, option.Syntax) + "_", flag = option.Syntax.Name;
        List<string> pairs = [.. file?.GetSection(option.FileKey).GetChildren().Select(pair => $"{pair.Key}={pair.Value}") ?? []];
        foreach (string key in environment.Keys.OfType<string>().Where(key => key.StartsWith(prefix, StringComparison.Ordinal)).Order())
        {
            pairs.AddRange(Translate(key, $"{key[prefix.Length..].ToLowerInvariant()}={environment[key]}", flag));
        }

        foreach (IGrouping<string, string> repeated in given.GroupBy(NameOf).Where(same => same.Count() > 1))
        {
            warn($"{flag} names {repeated.Key} more than once, which is deprecated. Use only {flag}={repeated.Last()}");
        }

        // The former sources ignored the case of a name.
        StringComparer anyCase = StringComparer.OrdinalIgnoreCase;
        return
        [
            .. pairs.GroupBy(NameOf, anyCase).Select(same => same.Last()).ExceptBy(given.Select(NameOf), NameOf, anyCase),
            .. given.GroupBy(NameOf).Select(same => same.Last()),
        ];

        static string NameOf(string pair) => pair.Split('=')[0];
    }

    private string[] Translate(string former, string value, string current)
    {
        warn($"{former} is deprecated. Use {current}={value}");
        return [value];
    }

    private static IConfigurationRoot Load(string path)
    {
        try
        {
            using FileStream json = File.OpenRead(path);
            return new ConfigurationBuilder().AddJsonStream(json).Build();
        }
        catch (Exception e) when (
            e is IOException or UnauthorizedAccessException or ArgumentException or FormatException or System.Text.Json.JsonException)
        {
            throw new OptionsException($"--config: cannot read '{path}': {e.Message}", e);
        }
    }
}
