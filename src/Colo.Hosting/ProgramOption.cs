using System.CommandLine;
using System.Globalization;
using System.Net;
using System.Reflection;
using Colo.Contracts;

namespace Colo.Hosting;

internal sealed class ProgramOption
{
    private readonly OptionAttribute attribute;

    private readonly PropertyInfo[] path;

    private ProgramOption(PropertyInfo[] path, string prefix, OptionAttribute attribute, object defaults)
    {
        (this.path, this.attribute) = (path, attribute);
        Name = prefix + (attribute.Name.Length > 0 ? attribute.Name : Kebab(path[^1].Name));
        string standard = Format(path.Aggregate((object?)defaults, (owner, property) => property.GetValue(owner)));
        Syntax = new Option<string[]>("--" + Name)
        {
            Description = attribute.Description,
            HelpName = attribute.Value,

            // The last value wins, so that a user can override a manifest's arguments by appending to them.
            Arity = Type == typeof(bool) ? ArgumentArity.ZeroOrMore : ArgumentArity.OneOrMore,
            AllowMultipleArgumentsPerToken = false,
            CustomParser = given => [.. given.Tokens.Select(t => t.Value)],
            DefaultValueFactory = standard.Length == 0 ? null : _ => [standard],
        };
    }

    /// <summary>Without the two dashes.</summary>
    public string Name { get; }

    public Option<string[]> Syntax { get; }

    private Type Type => path[^1].PropertyType;

    private bool IsRepeatable => Type == typeof(Dictionary<string, string>);

    public static IEnumerable<ProgramOption> Of(object defaults, Type type, string prefix = "", params PropertyInfo[] path)
    {
        foreach (PropertyInfo property in type.GetProperties())
        {
            if (property.GetCustomAttribute<OptionAttribute>() is { } attribute)
            {
                yield return new([.. path, property], prefix, attribute, defaults);
            }
            else if (property.GetCustomAttribute<OptionGroupAttribute>() is { } group)
            {
                foreach (ProgramOption option in Of(defaults, property.PropertyType, prefix + group.Prefix, [.. path, property]))
                {
                    yield return option;
                }
            }
        }
    }

    /// <summary>In the order of their precedence. The first is COLO_AGENT_NODE_NAME for --node-name of colo-agent.</summary>
    public IEnumerable<string> VariablesOf(string program) =>
        new[] { $"{program}-{Name}".Replace('-', '_').ToUpperInvariant(), attribute.PodVariable }.Where(name => name.Length > 0);

    public string[] Split(string text) => IsRepeatable ? text.Split(',') : [text];

    public string? Set(object options, IReadOnlyList<string> texts)
    {
        (object? value, string allowed) = IsRepeatable ? Pairs(texts) : Parse(texts.Count == 0 ? "true" : texts[^1]);
        if (value is null)
        {
            return $"--{Name}: {allowed}, not '{string.Join("', '", texts)}'";
        }

        object owner = path[..^1].Aggregate(options, (o, property) => property.GetValue(o)!);
        path[^1].SetValue(owner, value);
        return null;
    }

    private (object? Value, string Allowed) Parse(string text)
    {
        if (Type == typeof(bool))
        {
            return (bool.TryParse(text, out bool flag) ? flag : null, "true or false");
        }

        if (Type == typeof(int))
        {
            int least = int.Parse(attribute.Least, CultureInfo.InvariantCulture);
            int most = int.Parse(attribute.Most, CultureInfo.InvariantCulture);
            bool isNumber = int.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out int number)
                && number >= least && number <= most;
            return (isNumber ? number : null, $"a number from {least} to {most}");
        }

        if (Type == typeof(long))
        {
            return (long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : null, "a number");
        }

        if (Type == typeof(TimeSpan))
        {
            Duration least = Bound(attribute.Least), most = Bound(attribute.Most);
            bool isLength = Duration.TryParse(text, out Duration length) && length >= least && length <= most;
            return (isLength ? length.Value : null, $"{Duration.Allowed}, from {least} to {most}");
        }

        if (Type == typeof(IPEndPoint))
        {
            // IPEndPoint accepts an address without a port. Here the port is required.
            bool hasPort = text.LastIndexOf(':') > text.LastIndexOf(']');
            return (hasPort && IPEndPoint.TryParse(text, out IPEndPoint? address) ? address : null, "IP:port with a port of 0-65535");
        }

        if (Type == typeof(IReadOnlyList<string>))
        {
            string[] names = text.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries);
            return (names.Length > 0 ? names : null, "names separated by commas");
        }

        string[] choices = attribute.Value.Split('|');
        bool isAllowed = choices.Length == 1 || choices.Contains(text, StringComparer.Ordinal);
        return (isAllowed ? text : null, $"{string.Join(", ", choices[..^1])} or {choices[^1]}");
    }

    private static (object? Value, string Allowed) Pairs(IReadOnlyList<string> texts)
    {
        Dictionary<string, string> pairs = new(StringComparer.Ordinal);
        foreach (string text in texts)
        {
            if (text.Split('=', 2) is not [{ Length: > 0 } name, { Length: > 0 } value] || !pairs.TryAdd(name, value))
            {
                return (null, "NAME=VALUE, each name once");
            }
        }

        return (pairs, "");
    }

    private static Duration Bound(string text) =>
        Duration.TryParse(text, out Duration bound)
            ? bound
            : throw new InvalidOperationException($"an option's bound is {Duration.Allowed}, not '{text}'");

    private static string Format(object? value) => value switch
    {
        null or false => "",
        true => "true",
        TimeSpan length => new Duration(length).ToString(),
        IReadOnlyList<string> names => string.Join(',', names),
        Dictionary<string, string> => "",
        _ => string.Create(CultureInfo.InvariantCulture, $"{value}"),
    };

    private static string Kebab(string name) =>
        string.Concat(name.Select((c, i) => char.IsAsciiLetterUpper(c) ? (i > 0 ? "-" : "") + char.ToLowerInvariant(c) : c.ToString()));
}
