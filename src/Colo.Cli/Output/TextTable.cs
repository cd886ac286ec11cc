using Spectre.Console;
using Spectre.Console.Rendering;

namespace Colo.Cli.Output;

internal sealed record TextColumn<T>(string Title, Func<T, string> Text, Func<T, Style>? Style = null);

/// <summary>A table like kubectl's.</summary>
internal static class TextTable
{
    private const int Gap = 3;
    private const int MaxWidth = 80;

    public static int Width<T>(IReadOnlyList<T> rows, IEnumerable<TextColumn<T>> columns) =>
        columns.Sum(column => rows.Select(column.Text).Append(column.Title).Max(text => text.Length) + Gap) - Gap;

    /// <summary>Leaves out the optional columns in their order, until the table fits a terminal.</summary>
    public static IReadOnlyList<TextColumn<T>> Fitting<T>(IReadOnlyList<T> rows, IEnumerable<TextColumn<T>> columns, string[] optional)
    {
        List<TextColumn<T>> kept = [.. columns];
        foreach (string title in optional.TakeWhile(_ => Width(rows, kept) > MaxWidth))
        {
            kept.RemoveAll(column => column.Title == title);
        }

        return kept;
    }

    /// <param name="none">What to say instead of an empty table.</param>
    public static void Write<T>(IReadOnlyList<T> rows, IReadOnlyList<TextColumn<T>> columns, string none)
    {
        if (rows.Count == 0)
        {
            Console.Error.WriteLine(none);
            return;
        }

        Terminal.Output.Write(Of(rows, columns));
    }

    public static IRenderable Of<T>(IReadOnlyList<T> rows, IReadOnlyList<TextColumn<T>> columns)
    {
        Grid grid = new();
        grid.AddColumns([.. columns.Select(_ => new GridColumn().NoWrap().PadLeft(0).PadRight(Gap))]);
        grid.AddRow([.. columns.Select(column => SafeText.Of(column.Title, new Style(decoration: Decoration.Bold)))]);
        foreach (T row in rows)
        {
            grid.AddRow([.. columns.Select(column => SafeText.Of(column.Text(row), column.Style?.Invoke(row)))]);
        }

        return new Unwrapped(grid);
    }
}
