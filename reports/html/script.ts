/**
 * What JavaScript adds to a page. Everything essential is there without it. A page gets only the parts that it uses,
 * and its content security policy holds the hash of their text.
 */
export function scriptFor(page: string): string {
  const used = parts.filter(({ selector }) => page.includes(selector.replace(/^figure\[|\]$|^\[|^\./g, "")));
  const wakers = used.map(({ selector, wake }) => `all('${selector}',part).forEach(${wake});`);
  const text = [common, ...used.map(({ code }) => code), `function wake(part){${wakers.join("")}}`, evidence].join(
    "\n",
  );
  return `(function(){"use strict";\n${text.replace(/^ *(\/\/.*)?\n?/gm, "")}})();`;
}

/** Shared helpers, and the button that switches the theme. */
const common = `
var root=document.documentElement;
root.classList.add("js");
var all=function(selector,within){return Array.prototype.slice.call((within||document).querySelectorAll(selector))};

var theme=document.getElementById("theme");
if(theme)theme.addEventListener("click",function(){
  var dark=root.dataset.theme?root.dataset.theme==="dark":matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme=dark?"light":"dark";
});
function rowText(row){
  var heads=all("thead th",row.closest("table"));
  return all("th,td",row).map(function(cell,index){return index?heads[index].textContent+" "+cell.textContent:cell.textContent}).join("  ·  ");
}`;

/** A command to copy. */
const copying = `
function copying(button){
  button.addEventListener("click",function(){
    var code=button.parentElement.querySelector("code");
    var done=function(){button.textContent="Copied";setTimeout(function(){button.textContent="Copy"},1500)};
    if(navigator.clipboard&&navigator.clipboard.writeText)navigator.clipboard.writeText(code.textContent).then(done,select);
    else select();
    function select(){var range=document.createRange();range.selectNodeContents(code);var s=getSelection();s.removeAllRanges();s.addRange(range)}
  });
}`;

/** Values under the pointer, from the table of a chart. */
const readout = `
function readout(figure){
  var table=document.getElementById(figure.dataset.rows),line=figure.querySelector(".readout");
  if(!table||!line)return;
  var rows=all("tbody tr",table);
  all("svg[data-x]",figure).forEach(function(svg){
    var xs=svg.dataset.x.split(" ").map(Number),cursor=svg.querySelector(".cursor");
    svg.addEventListener("pointermove",function(event){
      var box=svg.getBoundingClientRect(),x=(event.clientX-box.left)*svg.viewBox.baseVal.width/box.width,best=0;
      xs.forEach(function(value,index){if(Math.abs(value-x)<Math.abs(xs[best]-x))best=index});
      if(!rows[best])return;
      line.textContent=rowText(rows[best]);
      if(cursor){cursor.setAttribute("x1",xs[best]);cursor.setAttribute("x2",xs[best]);cursor.style.visibility="visible"}
    });
    svg.addEventListener("pointerleave",function(){line.textContent="";if(cursor)cursor.style.visibility="hidden"});
  });
}`;

/** Zoom, keyboard navigation and tooltips for a timeline. */
const timeline = `
// Each position in a timeline is a fraction of its width. Zooming stretches the range between "from" and "to" to the
// full width.
function timeline(box){
  var svg=box.querySelector("svg"),end=+box.dataset.end,from=0,to=100,chosen=0;
  var events=all("[data-ms]",box.parentElement),round=+box.dataset.round||1e99,ticks=svg.querySelector(".ticks"),places=[];
  var cursor=make("line",{"class":"cursor",y1:0,y2:ticks.dataset.bottom}),note=document.createElement("p");
  all(".moves *",svg).forEach(function(part){
    ["x","x1","x2","width"].forEach(function(name){
      var value=part.getAttribute(name)||"";
      if(value.slice(-1)==="%")places.push([part,name,parseFloat(value)]);
    });
  });
  svg.appendChild(cursor);
  note.className="event-note";note.setAttribute("role","status");
  box.appendChild(note);
  box.tabIndex=0;
  box.setAttribute("role","group");
  box.setAttribute("aria-label","Timeline. Arrow keys go from event to event, plus and minus zoom, Escape shows all.");
  var bar=document.createElement("p");
  bar.className="zoom";
  [["−","Zoom out",function(){zoom(2)}],["+","Zoom in",function(){zoom(.5)}],["All","Show all",whole]].forEach(function(one){
    var button=document.createElement("button");
    button.type="button";button.textContent=one[0];button.title=one[1];button.setAttribute("aria-label",one[1]);
    button.addEventListener("click",one[2]);bar.appendChild(button);
  });
  box.insertBefore(bar,svg);

  function make(name,attributes,text){
    var part=document.createElementNS("http://www.w3.org/2000/svg",name);
    for(var key in attributes)part.setAttribute(key,attributes[key]);
    if(text)part.textContent=text;
    return part;
  }
  function shown(place){return (place-from)*100/(to-from)}
  function placeOf(ms){return 1.5+97*ms/end}
  function draw(){
    places.forEach(function(one){one[0].setAttribute(one[1],(one[1]==="width"?one[2]*100/(to-from):shown(one[2]))+"%")});
    var first=Math.max(0,(from-1.5)/97*end),last=Math.min(end,(to-1.5)/97*end);
    all(".stretched",svg).forEach(function(one){one.setAttribute("viewBox",from*100+" 0 "+(to-from)*100+" "+one.getAttribute("height"))});
    var width=svg.getBoundingClientRect().width,rough=(last-first)/Math.max(2,width/110),step=Math.pow(10,Math.floor(Math.log10(rough)));
    step*=rough/step>5?10:rough/step>2?5:rough/step>1?2:1;
    ticks.textContent="";
    // The time starts at zero in each round. Where rounds are narrow, only some of them have a label.
    var few=round<1e99?Math.ceil(rough/round):1;
    for(var n=round<1e99?Math.floor(first/round):0;n===0||n*round<last;n++){
      for(var count=0,begin=n?n*round:0;count*step<(round<1e99?round-step/2:last+step/1e6);count++){
        if(!count&&n%few)continue;
        tick(begin+count*step,count||round===1e99?time(count*step,last-first>=1000):"round "+(n+1));
      }
      if(round===1e99)break;
    }
    point();
  }
  function time(ms,seconds){return seconds?+(ms/1000).toPrecision(6)+" s":+ms.toPrecision(6)+" ms"}
  function tick(ms,text){
    var x=shown(placeOf(ms));
    if(x<0||x>100)return;
    ticks.appendChild(make("line",{"class":"grid",x1:x+"%",x2:x+"%",y1:ticks.dataset.top,y2:ticks.dataset.bottom}));
    ticks.appendChild(make("text",{"class":"tick",x:x+"%",y:+ticks.dataset.bottom+15,"text-anchor":x<4?"start":x>94?"end":"middle"},text));
  }
  function show(start,span){
    span=Math.min(100,Math.max(.02,span));
    from=Math.min(100-span,Math.max(0,start));to=from+span;draw();
  }
  function whole(){show(0,100)}
  function zoom(by,around){
    if(around==null)around=chosen?placeOf(+events[chosen-1].dataset.ms):(from+to)/2;
    var span=Math.min(100,(to-from)*by);
    show(around-span*(around-from)/(to-from),span);
  }
  function point(){
    var item=events[chosen-1],x=item?shown(placeOf(+item.dataset.ms)):-1,on=x>=0&&x<=100;
    cursor.style.visibility=on?"visible":"hidden";
    cursor.setAttribute("x1",x+"%");cursor.setAttribute("x2",x+"%");
    note.hidden=!on;
    note.style.left=Math.min(72,Math.max(0,x))+"%";
  }
  function choose(number,moves){
    var item=events[number-1];
    if(!item)return;
    all(".lit",box.parentElement).forEach(function(one){one.classList.remove("lit")});
    chosen=number;
    item.classList.add("lit");
    all('[data-n="'+number+'"]',svg).forEach(function(one){one.classList.add("lit")});
    note.textContent=item.tagName==="TR"?rowText(item):all(".t,.a,.w",item).map(function(part){return part.textContent}).join(" ");
    var place=placeOf(+item.dataset.ms);
    if(moves&&(place<from||place>to))show(place-(to-from)/2,to-from);else point();
  }
  function placeAt(event){var edge=svg.getBoundingClientRect();return from+(event.clientX-edge.left)/edge.width*(to-from)}

  box.addEventListener("keydown",function(event){
    if(event.ctrlKey||event.metaKey||event.altKey)return;
    var act={ArrowRight:function(){choose(Math.min(events.length,chosen+1),true)},ArrowLeft:function(){choose(Math.max(1,chosen-1),true)},
      "+":function(){zoom(.5)},"=":function(){zoom(.5)},"-":function(){zoom(2)},Escape:whole,"0":whole}[event.key];
    if(act){event.preventDefault();act()}
  });
  // The wheel scrolls the page, until the timeline was clicked.
  svg.addEventListener("wheel",function(event){
    if(!event.ctrlKey&&!box.contains(document.activeElement))return;
    event.preventDefault();zoom(event.deltaY>0?1.25:.8,placeAt(event));
  },{passive:false});
  var held=null;
  svg.addEventListener("pointerdown",function(event){held=placeAt(event);svg.setPointerCapture(event.pointerId);box.focus({preventScroll:true})});
  svg.addEventListener("pointerup",function(){held=null});
  svg.addEventListener("pointercancel",function(){held=null});
  svg.addEventListener("pointermove",function(event){
    if(held!==null&&to-from<100){show(from+held-placeAt(event),to-from);return}
    var at=placeAt(event),near=events[0]&&events[0].tagName==="TR"?101:(to-from)*14/svg.getBoundingClientRect().width,best=0;
    var mark=event.target.closest&&event.target.closest("[data-n]");
    events.forEach(function(item,index){
      var far=Math.abs(placeOf(+item.dataset.ms)-at);
      if(far<near){near=far;best=index+1}
    });
    if(mark||best)choose(mark?+mark.dataset.n:best);
  });
  events.forEach(function(item,index){item.addEventListener("pointerenter",function(){choose(index+1)})});
  draw();
}`;

/** Keyboard navigation through the steps of a counterexample. */
const steps = `
// The steps of an example light up together in the drawing and in the text; arrow keys go from one to the next.
function steps(box){
  var items=all("li",box),chosen=0;
  box.tabIndex=0;
  box.setAttribute("role","group");
  box.setAttribute("aria-label","Steps. Arrow keys go from one to the next.");
  function choose(number){
    chosen=Math.min(items.length,Math.max(1,number));
    all(".lit",box).forEach(function(one){one.classList.remove("lit")});
    items[chosen-1].classList.add("lit");
    all('svg [data-n="'+chosen+'"]',box).forEach(function(one){one.classList.add("lit")});
    items[chosen-1].scrollIntoView({block:"nearest"});
  }
  items.forEach(function(item,index){item.addEventListener("pointerenter",function(){choose(index+1)})});
  box.addEventListener("keydown",function(event){
    var by={ArrowDown:1,ArrowRight:1,ArrowUp:-1,ArrowLeft:-1}[event.key];
    if(by){event.preventDefault();choose(chosen+by)}
  });
}`;

/** Adds folded evidence to the page when it is opened, and opens everything for printing. */
const evidence = `
wake(document);
// Without JavaScript, the contents of a noscript element are part of the page. With JavaScript, they are a text until
// somebody opens the section.
function unfold(details){
  var stored=details.querySelector(":scope>noscript");
  if(!stored)return;
  var part=document.createElement("div");
  part.innerHTML=stored.textContent;
  stored.replaceWith(part);
  wake(part);
}
document.addEventListener("toggle",function(event){if(event.target.open)unfold(event.target)},true);

function openTarget(){
  var target=location.hash.length>1&&document.getElementById(decodeURIComponent(location.hash.slice(1)));
  for(var node=target;node;node=node.parentElement)if(node.tagName==="DETAILS"){unfold(node);node.open=true}
  var inner=target&&target.tagName==="ARTICLE"&&target.querySelector("details");
  if(inner)inner.open=true;
}
addEventListener("hashchange",openTarget);openTarget();
addEventListener("keydown",function(event){if(event.key==="Escape"&&document.querySelector(".cell-evidence:target"))location.hash="cells"});
var opened=[];
addEventListener("beforeprint",function(){opened=all("details:not([open])");opened.forEach(function(one){unfold(one);one.open=true})});
addEventListener("afterprint",function(){opened.forEach(function(one){one.open=false})});`;

const parts = [
  { selector: "[data-copy]", wake: "copying", code: copying },
  { selector: "figure[data-rows]", wake: "readout", code: readout },
  { selector: ".timeline", wake: "timeline", code: timeline },
  { selector: ".steps", wake: "steps", code: steps },
];
