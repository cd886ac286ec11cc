using System.CommandLine;

namespace Colo.Cli.Installation;

/// <summary>The options that only one mode has. In the other mode, a hidden option of that name gives the reason.</summary>
internal static class ModeOptions
{
    public static Option ForCluster(this Mode mode, Option option, string reason) => mode.IsLocal ? Refused(option, reason) : option;

    public static Option ForLocal(this Mode mode, Option option, string reason) => mode.IsLocal ? option : Refused(option, reason);

    private static Option<string?> Refused(Option option, string reason) => new(option.Name, [.. option.Aliases])
    {
        Hidden = true,
        Arity = ArgumentArity.ZeroOrOne,
        Validators = { result => result.AddError($"{option.Name} is not available: {reason}") },
    };
}
