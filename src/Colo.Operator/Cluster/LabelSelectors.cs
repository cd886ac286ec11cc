using Colo.Contracts;

namespace Colo.Operator.Cluster;

internal static class LabelSelectors
{
    public static bool Selects(ClaimSelector selector, IDictionary<string, string>? labels)
    {
        return selector.MatchLabels?.All(label => ValueOf(label.Key) == label.Value) != false
            && selector.MatchExpressions?.All(Holds) != false;

        string? ValueOf(string key) => labels?.TryGetValue(key, out string? value) == true ? value : null;

        bool Holds(LabelRequirement rule) => rule.Operator switch
        {
            LabelOperator.Exists => ValueOf(rule.Key) is not null,
            LabelOperator.DoesNotExist => ValueOf(rule.Key) is null,
            _ => (rule.Values ?? []).Any(value => value == ValueOf(rule.Key)) == (rule.Operator == LabelOperator.In),
        };
    }
}
