using System.Runtime.Versioning;
using System.Text.RegularExpressions;
using Colo.Contracts;
using Microsoft.CodeAnalysis;
using Microsoft.CodeAnalysis.CSharp.Syntax;

namespace Colo.Architecture.Tests.Reference;

/// <summary>Compares docs/reference with the product. `make reference` sets COLO_WRITE_REFERENCE, which writes the pages first.</summary>
[SupportedOSPlatform("linux")]
public sealed class ReferenceTests
{
    private static readonly string[] ControlPlane = ["Colo.Contracts", "Colo.Control", "Colo.Operator"];

    private static readonly Dictionary<string, Func<Page>> Pages = new(StringComparer.Ordinal)
    {
        ["commands"] = CommandsPage.Create,
        ["flags"] = FlagsPage.Create,
        ["helm-values"] = HelmValuesPage.Create,
        ["metrics"] = MetricsPage.Create,
        ["events"] = StatusPages.Events,
        ["conditions"] = StatusPages.Conditions,
        ["annotations"] = AnnotationsPage.Create,
        ["colonode"] = () => ResourcePage.Create(ColoNode.Plural),
        ["imagesource"] = () => ResourcePage.Create("imagesources"),
        ["snapshotschedule"] = () => ResourcePage.Create(SnapshotSchedule.Plural),
    };

    private static readonly Lazy<LiteralExpressionSyntax[]> Literals =
        new(() => [.. ProductSource.Nodes<LiteralExpressionSyntax>(Repository.Projects.Keys)]);

    public static TheoryData<string> Names => [.. Pages.Keys];

    [Theory, MemberData(nameof(Names))]
    public void The_page_is_current(string name)
    {
        string path = Path.Combine(Repository.Root, "docs/reference", name + ".md"), generated = Pages[name]().ToString();
        if (Environment.GetEnvironmentVariable("COLO_WRITE_REFERENCE") == "1")
        {
            File.WriteAllText(path, generated);
        }

        File.ReadAllText(path).ShouldBe(generated, "run `make reference`");
    }

    [Fact]
    public void Each_key_of_the_code_and_the_chart_is_described()
    {
        string[] noKeys = [ReplicatedVolume.GroupVersion, $"subresources.{ReplicatedVolume.GroupVersion}", AgentCertificates.Signer];
        Literals.Value.Select(literal => literal.Token.ValueText)
            .Concat(ProductSource.Constants.Select(constant => constant.Value))
            .Concat(AnnotationsPage.Templates)
            .SelectMany(text => Regex.Matches(text, @"(?<![\w/.])(\w+\.)?colo\.dev/[\w-]+").Select(key => key.Value))
            .Except([.. noKeys, .. AnnotationsPage.Keys().Select(key => key.Name.TrimEnd('.'))])
            .ShouldBeEmpty("give each a constant whose summary starts like 'Label on a Node.'");
    }

    [Fact]
    public void Each_metric_of_the_code_is_described()
    {
        string page = MetricsPage.Create().ToString();
        Literals.Value.Select(literal => literal.Token.ValueText)
            .Where(text => Regex.IsMatch(text, "^colo(_[a-z]+){2,}$") && !page.Contains(Page.Code(text), StringComparison.Ordinal))
            .ShouldBeEmpty();
    }

    [Fact]
    public void No_Event_or_condition_gets_a_reason_without_a_constant()
    {
        string[] onlyLogged = ["RecordUnreadable", "Failed", "FillFailed", "Filling"];
        ProductSource.Nodes<LiteralExpressionSyntax>("Colo.Control", "Colo.Operator")
            .Where(literal => !literal.SyntaxTree.FilePath.Contains("/Colo.Operator/Crd/", StringComparison.Ordinal))
            .Where(literal => !literal.SyntaxTree.FilePath.EndsWith("/Failover.cs", StringComparison.Ordinal)) // Names of holds.
            .Where(literal => Regex.IsMatch(literal.Token.ValueText, "^([A-Z][a-z]+)+$") && IsReason(literal))
            .Select(literal => literal.Token.ValueText)
            .Except(onlyLogged)
            .ShouldBeEmpty("add a constant to one of the classes that StatusPages reads");
    }

    [Fact]
    public void Each_described_reason_is_used()
    {
        string[] types = ["EventReason", "VmEventReason", "VmStatusReason", "ConditionReason", "MountDeadReason"];
        types.SelectMany(ProductSource.ConstantsOf).Select(reason => $"{reason.Type}.{reason.Name}")
            .Except(ProductSource.Nodes<MemberAccessExpressionSyntax>(ControlPlane).Select(use => use.ToString()))
            .ShouldBeEmpty();
    }

    private static bool IsReason(SyntaxNode value) => value.Parent switch
    {
        ConditionalExpressionSyntax or BinaryExpressionSyntax { OperatorToken.Text: "??" } => IsReason(value.Parent),
        AssignmentExpressionSyntax { Left: IdentifierNameSyntax { Identifier.Text: "Reason" or "Type" } } => true,
        ArgumentSyntax { Parent.Parent: BaseObjectCreationExpressionSyntax { ArgumentList.Arguments: [var first, _, ..] } } =>
            first == value.Parent,
        ArgumentSyntax { Parent.Parent: InvocationExpressionSyntax call } =>
            call.Expression.GetLastToken().Text is "Record" or "Report" or "Warn" or "Condition" or "NotProtected",
        _ => false,
    };
}
