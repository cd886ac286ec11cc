namespace Colo.Contracts;

/// <summary>
/// Builds CEL expressions for the CRD. The API server evaluates rules even on a value that the schema rejects, so each rule first checks
/// the form of its value. Otherwise the user would see an evaluation error.
/// </summary>
internal static class Cel
{
    public static string InBounds(SpecField field, string? min, string? max, bool orZero)
    {
        string self = "self." + field.PathInScope;
        (bool isQuantity, bool isDuration) = (field.Type == typeof(ByteQuantity), field.Type == typeof(Duration));
        string rule = string.Join(" && ", new[] { Compare(">=", min), Compare("<=", max) }.OfType<string>());
        rule = orZero ? $"{Compare("==", "0")} || {rule}" : rule;
        rule = isQuantity ? IfQuantity(self, rule) : isDuration ? IfDuration(self, rule) : rule;
        return field.MayBeAbsent ? $"!has({self}) || ({rule})" : rule;

        string? Compare(string comparison, string? bound) =>
            bound is null ? null
            : isQuantity ? $"{Quantity(self)}.compareTo(quantity('{bound}')) {comparison} 0"
            : isDuration ? $"duration({self}) {comparison} duration('{bound}')"
            : $"{self} {comparison} {bound}";
    }

    public static string Unchanged(SpecField field)
    {
        (string now, string old) = ("self.spec." + field.Path, "oldSelf.spec." + field.Path);
        return field.MayBeAbsent ? $"has({now}) ? has({old}) && {now} == {old} : !has({old})" : $"{now} == {old}";
    }

    /// <summary>
    /// Reads a quantity that is given as text or as a number. <c>quantity(string(x))</c> would be shorter, but the API server assumes that
    /// the result of <c>string</c> is very long and rejects the CRD as too costly. <c>asInteger</c> would fail for 1.5Gi.
    /// </summary>
    public static string Quantity(string field) => $"(type({field}) == int ? quantity('0').add(int({field})) : quantity({field}))";

    public static string SameQuantity(string field, string other) => $"{Quantity(field)}.compareTo({Quantity(other)}) == 0";

    public static string IfQuantity(string field, string rule) =>
        $"type({field}) == int || (type({field}) == string && isQuantity({field})) ? {rule} : true";

    public static string IfDuration(string field, string rule) => $"!{field}.matches(r'{Duration.Pattern}') || {rule}";
}
