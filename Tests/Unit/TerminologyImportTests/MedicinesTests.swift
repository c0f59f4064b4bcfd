import SNOMED
import Testing

@Suite struct MedicinesTests {
    var download = Download.dmd

    @Test func aProductHasTheCategoryOfItsVMP() throws {
        let release = try Release(bytes: download.imported().bytes)
        // These are the VTM, the VMP, its two earlier codes, its invalid AMP and its packs.
        for code in ["100001", "200002", "200008", "200009", "300001", "400001", "500001"] {
            let category = release.controlledDrugCategory(of: code)
            #expect(category == .schedule(2, description: "Schedule 2 (CD)"), "\(code)")
        }
        let weak = release.controlledDrugCategory(of: "200001")
        #expect(weak == .schedule(5, description: "Schedule 5 (CD Inv)"))
        #expect(release.controlledDrugCategory(of: "200003") == .notControlled)
        for code in ["200004", "800001", "VMP", "2", "", "2.0E+05"] {
            #expect(release.controlledDrugCategory(of: code) == .notInDMD, "\(code)")
        }
    }

    @Test func entriesAreBelowTheirClassesAndProducts() throws {
        let dmd = try #require(Release(bytes: download.imported().bytes).dmd)
        func concept(_ code: String) throws -> Concept { try #require(dmd.concept(code: code)) }
        func codes(_ concepts: some Sequence<Concept>) -> [String] {
            concepts.map(dmd.code(of:)).sorted()
        }
        #expect(dmd.version == "20260115")
        #expect(codes(dmd.children(of: try concept("VMP"))) == ["200001", "200002", "200003"])
        let below = dmd.descendants(of: try concept("100001"), includingSelf: false)
        #expect(codes(below) == ["200001", "200002", "300001", "400001", "500001"])
        #expect(dmd.preferredTerm(of: try concept("300001")) == "Strong (A & B)")
        let earlier = dmd.associations(to: try concept("200002")).map(\.source)
        #expect(codes(earlier) == ["200008", "200009"])
        let inactive = dmd.allConcepts.subtracting(dmd.activeConcepts)
        #expect(codes(inactive) == ["200008", "200009", "300001"])
    }

    @Test(arguments: [
        ("200003", "2.0E+05", "f_vmp2_3150126.xml, line 4: VPID is '2.0E+05'"),
        ("<NM>Weak</NM>", "", "line 2: VMP lacks NM"),
        ("</VIRTUAL_MED_PRODUCTS>", "", "no element found at line 8"),
        ("VIRTUAL_MED_PRODUCTS", "LOOKUP", "the root element"),
        (">0010<", ">0011<", "names no schedule"),
        ("100001", "100002", "the files lack 100002"),
    ])
    mutating func aFaultIsRefused(old: String, new: String, fault: String) {
        download["f_vmp2_3150126.xml"].replace(old, with: new)
        expectRefusal(fault) { try download.imported() }
    }

    @Test mutating func anInvalidFlagMustBeANumber() {
        download["f_amp2_3150126.xml"].replace("<INVALID>1<", with: "<INVALID>yes<")
        expectRefusal("INVALID is 'yes'") { try download.imported() }
    }

    @Test mutating func allFilesOfOneReleaseAreNeeded() {
        let packs = download.files.removeValue(forKey: "f_ampp2_3150126.xml")
        expectRefusal("lacks its file f_ampp2") { try download.imported() }
        download.files["f_ampp2_3220126.xml"] = packs
        expectRefusal("one dm+d release at a time") { try download.imported() }
    }
}
