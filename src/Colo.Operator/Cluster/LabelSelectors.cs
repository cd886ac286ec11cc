using Colo.Contracts;

namespace Colo.Operator.Cluster;

internal static class LabelSelectors
{
    public static bool Selects(ClaimSelector selector, IDictionary<string, string>? labels)
    {
        return selector.MatchLabels?.All(label => labels.Find(label.Key) == label.Value) != false
            && selector.MatchExpressions?.All(Holds) != false;

        bool Holds(LabelRequirement rule) => rule.Operator switch
        {
            LabelOperator.Exists => labels.Find(rule.Key) is not null,
            LabelOperator.DoesNotExist => labels.Find(rule.Key) is null,
            _ => (rule.Values ?? []).Any(value => value == labels.Find(rule.Key)) == (rule.Operator == LabelOperator.In),
        };
    }
}
