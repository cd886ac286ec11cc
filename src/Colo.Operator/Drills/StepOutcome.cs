namespace Colo.Operator.Drills;

/// <summary>The result of one check of a drill's present step.</summary>
internal abstract record StepOutcome
{
    /// <summary>The state that the drill has chosen is gone. It starts again if there is a newer one, and otherwise times out.</summary>
    public sealed record Lost(string Message) : StepOutcome;

    /// <summary>The step is at work, and needs no timeout.</summary>
    public sealed record Working(string Message) : StepOutcome;

    /// <summary>The step ends with <paramref name="AtTimeout"/> unless its progress grows or it ends in time.</summary>
    public sealed record Waiting(string Message, Ended AtTimeout, long Progress = 0) : StepOutcome
    {
        public Waiting(string reason, string obstacle)
            : this(obstacle, new Ended(reason, obstacle))
        {
        }
    }

    /// <param name="Reason">Null if the step has passed.</param>
    public sealed record Ended(string? Reason, string Message) : StepOutcome;
}
