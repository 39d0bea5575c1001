//! Text without accents. Most characters lose their marks by Unicode decomposition; a table has the others.
//!
//! Indexes store the results, so they must not change. <https://www.postgresql.org/docs/15/unaccent.html>

use std::collections::HashMap;
use std::sync::LazyLock;
use unicode_normalization::char::{decompose_compatible, is_combining_mark};

pub(crate) fn unaccent(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        metering::charge(1);
        if !c.is_ascii()
            && let Some(spelling) = SPELLING_OF.get(&c)
        {
            out.push_str(spelling);
        } else if is_decomposed(c) {
            decompose_compatible(c, |part| out.extend((!is_combining_mark(part)).then_some(part)));
        } else {
            out.push(c);
        }
    }
    out
}

/// Latin and Greek letters, `ё`, combining marks, and variant forms of ASCII. Other scripts keep their marks.
#[rustfmt::skip]
fn is_decomposed(c: char) -> bool {
    matches!(
        u32::from(c),
        0xc0..=0x1e1 | 0x1e6..=0x1ed | 0x1f0..=0x1fb | 0x200..=0x233 | 0x300..=0x362 | 0x386
        | 0x388..=0x3ce | 0x401 | 0x451 | 0x1e00..=0x1e99 | 0x1ea0..=0x1f70 | 0x1f72 | 0x1f74
        | 0x1f76 | 0x1f78 | 0x1f7a | 0x1f7c | 0x1f80..=0x1fba | 0x1fbc | 0x1fc2..=0x1fc8 | 0x1fca
        | 0x1fcc | 0x1fd0..=0x1fd2 | 0x1fd6..=0x1fda | 0x1fe0..=0x1fe2 | 0x1fe4..=0x1fea | 0x1fec
        | 0x1ff2..=0x1ff8 | 0x1ffa | 0x1ffc | 0x2024..=0x2026 | 0x203c | 0x2047..=0x2049
        | 0x20dd..=0x20e0 | 0x20e2..=0x20e4 | 0x2100..=0x2106 | 0x2109..=0x210e | 0x2110..=0x211d
        | 0x2121 | 0x2124 | 0x2128 | 0x212c..=0x2134 | 0x2139..=0x213b | 0x2145..=0x217f
        | 0x2474..=0x24b5 | 0x2a74..=0x2a76 | 0x3371..=0x3377 | 0x337a | 0x3380..=0x3381
        | 0x3383..=0x338b | 0x338e..=0x3394 | 0x3399..=0x339a | 0x339c..=0x339e | 0x33a9..=0x33ad
        | 0x33b0..=0x33b1 | 0x33b3..=0x33b5 | 0x33b7..=0x33bb | 0x33bd..=0x33bf | 0x33c2..=0x33dd
        | 0xfb00..=0xfb06 | 0xfe10..=0xfe16 | 0xfe19 | 0xfe30 | 0xfe35..=0xfe38 | 0xfe47..=0xfe48
        | 0xfe50..=0xfe6b | 0xff01..=0xff5e | 0x1f100..=0x1f129
    )
}

static SPELLING_OF: LazyLock<HashMap<char, &str>> = LazyLock::new(|| {
    let groups = SPELLINGS
        .split(' ')
        .filter_map(|group| Some(group.split_at(group.find(|c: char| c.is_ascii())?)));
    groups.flat_map(|(all, spelling)| all.chars().map(move |c| (c, spelling))).collect()
});

/// Groups of characters, each followed by their ASCII spelling in Unicode CLDR's Latin-ASCII transliteration.
const SPELLINGS: &str = "\
    ¡! ʺ“”‟″〝〞\" ʹʻʼʽˈ‘’‛′' ŉ'n ⦅｟(( ©(C) ℗(P) ®(R) ⦆｠)) ×⁎* ˖+ ±+/- ‚、︑﹑､, „,, \
    \u{ad}˗‐‑‒–—―−︱︲﹘- ￫-> 。︒｡. ÷⁄∕/ 〇0 ↉0/3 ⅟1/ ⅒1/10 ½1/2 ⅓1/3 ¼1/4 ⅕1/5 ⅙1/6 ⅐1/7 \
    ⅛1/8 ⅑1/9 ⅔2/3 ⅖2/5 ¾3/4 ⅗3/5 ⅜3/8 ⅘4/5 ⅚5/6 ⅝5/8 ⅞7/8 ː: ˂‹〈︿< ￩<- «≪《︽<< ˃›〉﹀> \
    »≫》︾>> ¿? ȺᴀA ㏟A/m ꜲAA ÆᴁAE ꜴAO ꜶAU ꜸꜺAV ꜼAY ƁƂɃʙᴃB ƇȻᴄꞒC ㏆C/kg ₠CE ₢Cr ÐĐƉƊƋᴅᴆꝹD \
    ƐɆᴇE ƑꜰꝻF ₣Fr. ƓǤɢʛꞠG ĦʜⱧꞪH ƖƗɪᵻI ɈᴊJ ƘᴋⱩꝀꝂꝄꞢK ĿŁȽʟᴌⱠⱢꝆꝈL ₤L. ỺLL ᴍⱮM ŊƝɴꞐꞤN ØᴏꝊꝌO \
    ŒɶOE ƢOI ꝎOO Ƥᴘ℘ⱣꝐꝒꝔP ₧Pts ꝖꝘQ ɌʀⱤꝶꞦR ₹Rs ℞Rx ⱾꜱꞨS ẞSS ŦƬƮȾᴛꞆT ÞꝤꝦTH ₺TL ɄᴜᵾU ƲᴠỼꝞV \
    ㏞V/m ꝠVY ᴡⱲW ƳɎʏỾY ƵȤᴢⱫⱿZ ⁅〔〘〚︹﹝[ ∖\\ ⁆〕〙〛︺﹞] ˄ˆ^ ˋ` ᶏẚⱥa ꜳaa æae ꜵao ꜷau ꜹꜻav ꜽay \
    ƀƃɓᵬᶀb ƈȼɕꞓc ðđƌȡɖɗᵭᶁᶑꝱꝺd ȸdb ʣʥdz ɇɛᶒᶓⱸe ƒᵮᶂꝼf ǥɠɡᶃꞡg ħɦɧⱨh ƕhv ıɨᶖi ȷɉɟʝj ƙᶄⱪꝁꝃꝅꞣk \
    ŀłƚȴɫɬɭᶅⱡꝇꝉꝲl ỻll ʪls ʫlz ɱᵯᶆꝳm ㎧m/s ŋƞȵɲɳᵰᶇꝴꞑꞥn øⱺꝋꝍo œoe ƣoi ꝏoo ƥᵱᵽᶈꝑꝓꝕp ㏗pH \
    ĸʠꝗꝙq ȹqp ɍɼɽɾᵲᵳᶉꝵꞧr ㎮rad/s ȿʂᵴᶊẜẝꞩs ßss ŧƫƭȶʈᵵⱦꝷꞇt þᵺꝥꝧth ʦts ʉᶙu ᵫue ʋᶌỽⱱⱴꝟv ꝡvy \
    ⱳw ᶍℌx ƴɏỿy ƶȥɀʐʑᵶᶎⱬz ∣| ‖∥|| ˜~";
