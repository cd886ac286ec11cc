using System.CommandLine;
using System.CommandLine.Parsing;

namespace Colo.Cli.Commands;

/// <summary>--force --accept-data-loss UID. Older releases spelled it --force --uid UID --accept-data-loss.</summary>
internal sealed class ForcedFailoverOptions
{
    private readonly Option<bool> force = new("--force")
    {
        Description = "Promote the newest complete copy that is reachable, even if it lacks writes. Needs --accept-data-loss",
    };

    private readonly Option<string?> accept = new("--accept-data-loss")
    {
        Description = "UID of the volume (see status). You accept that writes which only the lost copy has are gone",
        HelpName = "UID",
        Arity = ArgumentArity.ZeroOrOne,
    };

    private readonly Option<string?> formerUid = new("--uid") { Hidden = true };

    private readonly Argument volume;

    public ForcedFailoverOptions(Command failover, Argument volume)
    {
        this.volume = volume;
        failover.Add(force);
        failover.Add(accept);
        failover.Add(formerUid);
        failover.Validators.Add(Validate);
    }

    /// <summary>The UID of the volume whose writes may be lost. Null if the failover is not forced.</summary>
    public string? ReadUid(ParseResult parsed)
    {
        if (parsed.GetValue(formerUid) is not { } uid)
        {
            return parsed.GetValue(accept);
        }

        Console.Error.WriteLine($"{CalledAs.Command}: warning: --uid is deprecated. Use --force --accept-data-loss {uid}");
        return uid;
    }

    /// <summary>In the former spelling, a word after --accept-data-loss is the name of the volume.</summary>
    public string? TrailingVolume(ParseResult parsed) => TrailingVolume(parsed.CommandResult);

    private string? TrailingVolume(CommandResult result) =>
        result.GetResult(formerUid)?.Tokens is [var uid] && result.GetResult(accept)?.Tokens is [var word]
        && word.Value != uid.Value && !bool.TryParse(word.Value, out _)
            ? word.Value
            : null;

    private void Validate(CommandResult result)
    {
        bool hasUid = (result.GetResult(formerUid) ?? result.GetResult(accept))?.Tokens.Count > 0;
        if (result.IsOn(force) != result.IsOn(accept) || result.IsOn(force) != hasUid)
        {
            result.AddError("--force and --accept-data-loss UID must be used together. They discard acknowledged writes of that volume");
        }
        else if (TrailingVolume(result) is { } word && result.GetResult(volume)?.Tokens.Count > 0)
        {
            result.AddError($"--accept-data-loss: '{word}' differs from --uid. Use --force --accept-data-loss UID, without --uid");
        }
    }
}
