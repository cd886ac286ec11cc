namespace Colo.Operator.Cluster;

internal static class Dictionaries
{
    public static string? Find(this IDictionary<string, string>? map, string key) =>
        map is not null && map.TryGetValue(key, out string? value) ? value : null;

    /// <summary>An entry of a concurrent dictionary stays if its value changes meanwhile.</summary>
    public static void RemoveWhere<T>(this ICollection<T> items, Func<T, bool> matches) =>
        items.Where(matches).ToList().ForEach(item => items.Remove(item));
}
