using Spectre.Console;
using Spectre.Console.Rendering;

namespace Colo.Cli.Output;

/// <summary>Lets long lines run past the edge of the terminal, as kubectl does, so that no cell or path is broken.</summary>
internal sealed class Unwrapped(IRenderable content) : Renderable
{
    /// <summary>Wider than any row: an Event's message has at most 1,024 characters.</summary>
    private const int Width = 4096;

    protected override IEnumerable<Segment> Render(RenderOptions options, int maxWidth)
    {
        RenderOptions wide = options with { ConsoleSize = new Size(Width, options.ConsoleSize.Height) };
        return Segment.SplitLines(content.Render(wide, Width)).SelectMany(line =>
            line.Take(line.FindLastIndex(s => !string.IsNullOrWhiteSpace(s.Text)) + 1).Append(Segment.LineBreak));
    }
}
