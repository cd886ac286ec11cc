using System.Text.RegularExpressions;
using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp.Syntax;

namespace Colo.Architecture.Tests.Reference;

/// <summary>Reads the calls that define metrics. A scrape would miss the labels of each metric that has no sample yet.</summary>
internal static class MetricsPage
{
    public static Page Create() => new Page("Metrics", """
        Each agent serves `/metrics` on the port `agent.ports.metrics`, and each operator on `operator.port` ([values](helm-values.md)).
        [Monitoring](../monitoring.md) explains how to collect them.
        """)
        .Add("## Agent").List("Colo.Agent")
        .Add("## Operator").List("Colo.Operator")
        .Add("## colo-backup").List("Colo.Backup")
        .Add("## Controllers", "The operator also has these metrics, under the names that other Kubernetes controllers use.")
        .List("Colo.Kubernetes");

    private static Page List(this Page page, string project) => page.Table(
        ["metric", "type", "labels", "meaning"],
        from call in ProductSource.Nodes<ArgumentListSyntax>(project)
        let type = TypeOf(call)
        where type.Length > 0
        let texts = call.Arguments.SelectMany(argument => Strings(argument.Expression)).ToArray()
        where texts.Length > 1
        orderby texts[0]
        select new[] { Page.Code(texts[0]), type, string.Join(", ", [.. ObjectLabels(call), .. texts[2..]]), Page.Prose(texts[1]) });

    private static string TypeOf(ArgumentListSyntax call)
    {
        string? callee = call.Parent switch
        {
            InvocationExpressionSyntax { Expression: MemberAccessExpressionSyntax method } => method.Name.ToString(),
            ImplicitObjectCreationExpressionSyntax { Parent.Parent.Parent: VariableDeclarationSyntax field } => field.Type.ToString(),
            _ => null,
        };
        return Regex.Match(callee ?? "", "^(?:Create|Bucket)?(Gauge|Counter|Histogram|Summary)$").Groups[1].Value.ToLowerInvariant();
    }

    /// <summary>The first labels of a metric of an ObjectMetrics. A file creates one, with the kind as the last argument.</summary>
    private static IEnumerable<string> ObjectLabels(ArgumentListSyntax call) =>
        call.Parent is InvocationExpressionSyntax { Expression: MemberAccessExpressionSyntax method }
        && method.Name.ToString() is "Gauge" or "Counter"
            ? ["namespace", Regex.Match(call.SyntaxTree.ToString(), """metrics = new\(registry, "(\w+)"\)""").Groups[1].Value]
            : [];

    private static IEnumerable<string> Strings(SyntaxNode? node) => node switch
    {
        LiteralExpressionSyntax { Token.Value: string text } => [text],
        BinaryExpressionSyntax sum => [string.Concat(sum.ChildNodes().SelectMany(Strings))],
        CollectionExpressionSyntax or CollectionElementSyntax => node.ChildNodes().SelectMany(Strings),
        IdentifierNameSyntax name => Strings(DeclarationOf(name)?.Initializer?.Value),
        MemberAccessExpressionSyntax => throw new NotSupportedException($"define {node} in the file of its metric"),
        _ => [],
    };

    private static VariableDeclaratorSyntax? DeclarationOf(IdentifierNameSyntax name) => name.Ancestors()
        .SelectMany(scope => scope.ChildNodes().SelectMany(child => child.ChildNodes()).OfType<VariableDeclarationSyntax>())
        .SelectMany(declaration => declaration.Variables)
        .FirstOrDefault(variable => variable.Identifier.Text == name.Identifier.Text);
}
