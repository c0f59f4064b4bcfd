import FHIRPath
import Foundation
import FoundationXML
import Testing

@Suite struct UnitTests {
    @Test func canonicalForms() throws {
        for (code, base, factor) in [
            ("mg/dL", "g.m-3", "10"), ("kg/m2", "g.m-2", "1000"), ("dam", "m", "10"),
            ("mm[Hg]", "g.m-1.s-2", "133322"), ("/(2.s){x}", "s-1", "0.5"), ("{tablet}", "1", "1"),
            ("g/m.s", "g.m-1.s", "1"), ("cm+2", "m2", "0.0001"), ("10*-3", "1", "0.001"),
            ("k[IU]/L", "[iU].m-3", "1000000"), ("Cel", "K", "274.15"), ("cd", "cd", "1"),
        ] {
            let unit = try #require(UCUMUnit(code), "\(code)")
            #expect(unit.canonicalCode == base)
            #expect(unit.canonicalValue(ExactDecimal(1)) == ExactDecimal(factor), "\(code)")
        }
    }

    @Test(arguments: [
        "", "mcg", "k[lb_av]", "m/", "m..s", "(m", "m{a", "m s", "Cel/s", "m100", "0", "m-", "µg",
        "Ym99", "((((((((((m))))))))))",
    ])
    func invalidCodes(_ code: String) {
        #expect(UCUMUnit(code) == nil)
    }

    /// Each unit in the table must equal its definition in UCUM.
    @Test(SharedData.required) func tableAgreesWithTheStandard() throws {
        let essence = try SharedData.xml("test-cases/ucum/ucum-essence.xml")
        var known = 0
        for element in essence.childElements("unit") + essence.childElements("prefix") {
            let isPrefix = element.name == "prefix"
            let code = try #require(element["Code"]) + (isPrefix ? "g" : "")
            guard let unit = UCUMUnit(code) else { continue }
            known += 1
            if !isPrefix {
                #expect((UCUMUnit("Y" + code) != nil) == (element["isMetric"] == "yes"), "\(code)")
            }
            if element["isSpecial"] == "yes" { continue }
            if element["isArbitrary"] == "yes" {
                #expect(unit.canonicalCode.hasPrefix("["), "\(code)")
                continue
            }
            let definition = element.childElements("value")[0]
            let converted = UCUMUnit(definition["Unit"] ?? "g").flatMap {
                unit.convert(ExactDecimal(1), to: $0)
            }
            let actual = converted.flatMap { Double($0.description) } ?? .nan
            let expected = try #require(Double(definition["value"] ?? ""))
            #expect(abs(actual / expected - 1) < 1e-12, "\(code): \(actual), not \(expected)")
        }
        #expect(known > 220)
    }
}
