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

    /// <summary>The name in an older release. It still works, also in the environment, but it is hidden and causes a warning.</summary>
    public string FormerName { get; init; } = "";

    /// <summary>Appended to a value of <see cref="FormerName"/>, which was a plain number.</summary>
    public string FormerUnit { get; init; } = "";

    /// <summary>Older releases read each pair from a variable of its own: COLO_AGENT_POOL_FAST=/mnt means --pool fast=/mnt.</summary>
    public bool HadVariablePerName { get; init; }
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
