using System.Reflection;
using System.Text.Json;
using Colo.Contracts;
using Colo.Testing.Local;
using YamlDotNet.RepresentationModel;

namespace Colo.Operator.Tests.Schedules;

public sealed class ScheduleCrdTests
{
    [Theory]
    [InlineData("spec", typeof(ScheduleSpec))]
    [InlineData("status", typeof(ScheduleStatus))]
    public void The_CRD_has_the_fields_of_the_contract(string section, Type contract)
    {
        using StreamReader text = new(Path.Combine(Built.Repository, "crds", "colo.dev_snapshotschedules.yaml"));
        YamlStream crd = [];
        crd.Load(text);

        FieldsOf(crd.Documents[0].RootNode["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"][section])
            .ShouldBe(FieldsOf(contract), ignoreOrder: true);
    }

    private static string[] FieldsOf(YamlNode schema) =>
        ((YamlMappingNode)schema).Children.TryGetValue("items", out YamlNode? item) ? FieldsOf(item)
        : ((YamlMappingNode)schema).Children.TryGetValue("properties", out YamlNode? fields)
        ? [.. ((YamlMappingNode)fields).Children.SelectMany(field => Paths($"{field.Key}", FieldsOf(field.Value)))]
        : [];

    private static string[] FieldsOf(Type type) =>
        type.GenericTypeArguments is [Type item] ? FieldsOf(item)
        : type.Assembly == typeof(ScheduleSpec).Assembly ? [.. type.GetProperties().Where(p => p.CanWrite).SelectMany(FieldsOf)]
        : [];

    private static IEnumerable<string> FieldsOf(PropertyInfo property) =>
        Paths(JsonNamingPolicy.CamelCase.ConvertName(property.Name), FieldsOf(property.PropertyType));

    private static IEnumerable<string> Paths(string name, string[] below) => below.Select(inner => $"{name}.{inner}").Prepend(name);
}
