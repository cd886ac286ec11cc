namespace Colo.Hosting;

/// <summary>
/// Makes a property an option. NodeName becomes --node-name, and COLO_AGENT_NODE_NAME in the environment. The help text and the validation
/// come from this attribute.
/// </summary>
/// <param name="value">The placeholder in the help, such as FILE. Words separated by | are the only allowed values.</param>
/// <param name="description">The help text. The default value is appended automatically.</param>
[AttributeUsage(AttributeTargets.Property)]
public sealed class OptionAttribute(string value, string description) : Attribute
{
    public string Value { get; } = value;

    public string Description { get; } = description;

    /// <summary>Overrides the name that is derived from the property. Without leading dashes.</summary>
    public string Name { get; init; } = "";

    /// <summary>The smallest allowed number or duration, in command-line syntax. <see cref="Most"/> is the largest.</summary>
    public string Least { get; init; } = "0";

    public string Most { get; init; } = "";

    /// <summary>A fallback environment variable, such as POD_IP from the downward API.</summary>
    public string PodVariable { get; init; } = "";
}

[AttributeUsage(AttributeTargets.Property)]
public sealed class OptionGroupAttribute(string prefix = "") : Attribute
{
    public string Prefix { get; } = prefix;
}

public interface IProgramOptions
{
    IEnumerable<string> Faults();
}

public sealed class OptionsException(IReadOnlyList<string> faults, Exception? cause = null) : Exception(string.Join("; ", faults), cause)
{
    public OptionsException(string fault, Exception? cause = null)
        : this([fault], cause)
    {
    }

    public IReadOnlyList<string> Faults { get; } = faults;
}
